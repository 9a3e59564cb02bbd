//! The five transactions: their dispatch, and the statements of all but New-Order.
//!
//! They read every column that a terminal would display. They are correct under READ COMMITTED
//! too, because each write is relative or follows a locking read.

use crdb_shell::{Client, Parameter};

use super::new_order::NewOrder;
use super::scale::{DISTRICTS, District};
use crate::error::Error;
use crate::session::Transaction;
use crate::value::{Cents, column, first_row};

const FIND_CUSTOMERS: &str = "SELECT c_id FROM customer
    WHERE c_w_id = $1 AND c_d_id = $2 AND c_last = $3 ORDER BY c_first";

const PAY_WAREHOUSE: &str = "UPDATE warehouse SET w_ytd = w_ytd + $2 WHERE w_id = $1
    RETURNING w_name, w_street_1, w_street_2, w_city, w_state, w_zip";
const PAY_DISTRICT: &str = "UPDATE district SET d_ytd = d_ytd + $3 WHERE d_w_id = $1 AND d_id = $2
    RETURNING d_name, d_street_1, d_street_2, d_city, d_state, d_zip";
const PAY_CUSTOMER: &str = "UPDATE customer SET c_balance = c_balance - $4,
        c_ytd_payment = c_ytd_payment + $4, c_payment_cnt = c_payment_cnt + 1,
        c_data = CASE c_credit WHEN 'BC' THEN left($5::text || c_data, 500) ELSE c_data END
    WHERE c_w_id = $1 AND c_d_id = $2 AND c_id = $3
    RETURNING c_payment_cnt, c_first, c_middle, c_last, c_street_1, c_street_2, c_city, c_state,
        c_zip, c_phone, c_since, c_credit, c_credit_lim, c_discount, c_balance,
        CASE c_credit WHEN 'BC' THEN left(c_data, 200) END";
const INSERT_HISTORY: &str = "INSERT INTO history
    (h_c_w_id, h_c_d_id, h_c_id, h_c_payment_cnt, h_w_id, h_d_id, h_date, h_amount, h_data)
    VALUES ($1, $2, $3, $4, $5, $6, localtimestamp, $7, $8)";

const READ_BALANCE: &str = "SELECT c_balance, c_first, c_middle, c_last FROM customer
    WHERE c_w_id = $1 AND c_d_id = $2 AND c_id = $3";
const READ_LAST_ORDER: &str = "SELECT o_id, o_entry_d, o_carrier_id FROM orders
    WHERE o_w_id = $1 AND o_d_id = $2 AND o_c_id = $3 ORDER BY o_id DESC LIMIT 1";
const READ_LINES: &str = "SELECT ol_i_id, ol_supply_w_id, ol_quantity, ol_amount, ol_delivery_d
    FROM order_line WHERE ol_w_id = $1 AND ol_d_id = $2 AND ol_o_id = $3";

const LOCK_OLDEST_ORDER: &str = "SELECT no_o_id FROM new_order
    WHERE no_w_id = $1 AND no_d_id = $2 ORDER BY no_o_id LIMIT 1 FOR UPDATE";
const DELETE_NEW_ORDER: &str =
    "DELETE FROM new_order WHERE no_w_id = $1 AND no_d_id = $2 AND no_o_id = $3";
const SET_CARRIER: &str = "UPDATE orders SET o_carrier_id = $4
    WHERE o_w_id = $1 AND o_d_id = $2 AND o_id = $3 RETURNING o_c_id";
const DELIVER_LINES: &str = "UPDATE order_line SET ol_delivery_d = localtimestamp
    WHERE ol_w_id = $1 AND ol_d_id = $2 AND ol_o_id = $3 RETURNING ol_amount";
const CHARGE_CUSTOMER: &str = "UPDATE customer
    SET c_balance = c_balance + $4, c_delivery_cnt = c_delivery_cnt + 1
    WHERE c_w_id = $1 AND c_d_id = $2 AND c_id = $3";

const READ_NEXT_ORDER_ID: &str = "SELECT d_next_o_id FROM district WHERE d_w_id = $1 AND d_id = $2";
const COUNT_LOW_STOCK: &str = "SELECT count(DISTINCT s_i_id)
    FROM order_line JOIN stock ON s_w_id = ol_w_id AND s_i_id = ol_i_id
    WHERE ol_w_id = $1 AND ol_d_id = $2 AND ol_o_id >= $3 AND ol_o_id < $4 AND s_quantity < $5";

/// The number of recent orders whose items Stock-Level examines.
const RECENT_ORDERS: u32 = 20;

/// The input of a transaction.
#[derive(Debug)]
pub(super) enum Input {
    NewOrder(NewOrder),
    Payment(Payment),
    OrderStatus(Customer),
    Delivery { warehouse: u32, carrier: u32 },
    StockLevel { district: District, threshold: u32 },
}

#[derive(Debug)]
pub(super) struct Payment {
    /// The district that receives the payment, which need not be the customer's.
    pub(super) district: District,
    pub(super) customer: Customer,
    pub(super) amount: Cents,
}

#[derive(Debug)]
pub(super) struct Customer {
    pub(super) district: District,
    pub(super) key: CustomerKey,
}

#[derive(Debug)]
pub(super) enum CustomerKey {
    Id(u32),
    LastName(String),
}

impl Transaction for Input {
    type Output = ();

    async fn attempt(&self, client: &mut Client) -> Result<(), Error> {
        let is_read_only = matches!(self, Self::OrderStatus(_) | Self::StockLevel { .. });
        client.execute(if is_read_only { "BEGIN READ ONLY" } else { "BEGIN" }, &[]).await?;
        let mut commits = true;
        match self {
            Self::NewOrder(order) => commits = order.enter(client).await?,
            Self::Payment(payment) => pay(client, payment).await?,
            Self::OrderStatus(customer) => read_order_status(client, customer).await?,
            Self::Delivery { warehouse, carrier } => {
                for id in 1..=DISTRICTS {
                    deliver(client, District { warehouse: *warehouse, id }, *carrier).await?;
                }
            }
            Self::StockLevel { district, threshold } => {
                read_stock_level(client, *district, *threshold).await?;
            }
        }
        client.execute(if commits { "COMMIT" } else { "ROLLBACK" }, &[]).await?;
        Ok(())
    }
}

/// Returns a customer's ID. Of those with one last name it takes the middle one (2.5.2.2).
async fn find_customer(client: &mut Client, customer: &Customer) -> Result<u32, Error> {
    let District { warehouse, id: district } = &customer.district;
    let name = match &customer.key {
        CustomerKey::Id(id) => return Ok(*id),
        CustomerKey::LastName(name) => name,
    };
    let rows = client.execute(FIND_CUSTOMERS, &[warehouse, district, name]).await?.rows;
    let middle = rows.get(rows.len().saturating_sub(1) / 2).ok_or_else(|| {
        Error::UnexpectedData(format!("district {warehouse}/{district} has no customer {name}"))
    })?;
    column(middle, 0)
}

/// Runs the statements of Payment (2.5.2).
async fn pay(client: &mut Client, payment: &Payment) -> Result<(), Error> {
    let Payment { district: District { warehouse, id: district }, customer, amount } = payment;
    let paid = client.execute(PAY_WAREHOUSE, &[warehouse, amount]).await?;
    let warehouse_name: String = column(&first_row(paid, "a warehouse")?, 0)?;
    let paid = client.execute(PAY_DISTRICT, &[warehouse, district, amount]).await?;
    let district_name: String = column(&first_row(paid, "a district")?, 0)?;

    let id = find_customer(client, customer).await?;
    let District { warehouse: home, id: home_district } = &customer.district;
    let note = format!("{id} {home_district} {home} {district} {warehouse} {amount} ");
    let paid = client.execute(PAY_CUSTOMER, &[home, home_district, &id, amount, &note]).await?;
    let number: u32 = column(&first_row(paid, "a customer")?, 0)?;
    let data = format!("{warehouse_name}    {district_name}");
    let history: [Parameter<'_>; 8] =
        [home, home_district, &id, &number, warehouse, district, amount, &data];
    client.execute(INSERT_HISTORY, &history).await?;
    Ok(())
}

/// Runs the statements of Order-Status (2.6.2).
async fn read_order_status(client: &mut Client, customer: &Customer) -> Result<(), Error> {
    let District { warehouse, id: district } = &customer.district;
    let id = find_customer(client, customer).await?;
    first_row(client.execute(READ_BALANCE, &[warehouse, district, &id]).await?, "a customer")?;
    let last = client.execute(READ_LAST_ORDER, &[warehouse, district, &id]).await?;
    let order: u32 = column(&first_row(last, "a customer's last order")?, 0)?;
    first_row(client.execute(READ_LINES, &[warehouse, district, &order]).await?, "an order line")?;
    Ok(())
}

/// Delivers the oldest new order of a district, if it has one (2.7.4).
async fn deliver(client: &mut Client, district: District, carrier: u32) -> Result<(), Error> {
    let District { warehouse, id: district } = &district;
    let oldest = client.execute(LOCK_OLDEST_ORDER, &[warehouse, district]).await?;
    let Some(oldest) = oldest.rows.first() else { return Ok(()) };
    let order: u32 = column(oldest, 0)?;
    client.execute(DELETE_NEW_ORDER, &[warehouse, district, &order]).await?;
    let updated = client.execute(SET_CARRIER, &[warehouse, district, &order, &carrier]).await?;
    let customer: u32 = column(&first_row(updated, "an order")?, 0)?;
    let mut total = Cents(0);
    for line in client.execute(DELIVER_LINES, &[warehouse, district, &order]).await?.rows {
        total.0 += column::<Cents>(&line, 0)?.0;
    }
    client.execute(CHARGE_CUSTOMER, &[warehouse, district, &customer, &total]).await?;
    Ok(())
}

/// Runs the statements of Stock-Level (2.8.2).
async fn read_stock_level(
    client: &mut Client,
    District { warehouse, id: district }: District,
    threshold: u32,
) -> Result<(), Error> {
    let next = client.execute(READ_NEXT_ORDER_ID, &[&warehouse, &district]).await?;
    let next: u32 = column(&first_row(next, "a district")?, 0)?;
    let first = next.saturating_sub(RECENT_ORDERS);
    client.execute(COUNT_LOW_STOCK, &[&warehouse, &district, &first, &next, &threshold]).await?;
    Ok(())
}
