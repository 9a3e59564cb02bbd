//! The New-Order transaction (2.4.2).
//!
//! Each statement handles all lines of the order, or all that one warehouse supplies. Stock is
//! locked in the order of its key, so that two orders cannot deadlock.

use std::collections::{BTreeMap, BTreeSet};

use crdb_shell::{Client, Parameter};

use super::scale::District;
use crate::error::Error;
use crate::value::{Cents, array, column, first_row};

const READ_WAREHOUSE: &str = "SELECT w_tax FROM warehouse WHERE w_id = $1";
const READ_CUSTOMER: &str = "SELECT c_discount, c_last, c_credit FROM customer
    WHERE c_w_id = $1 AND c_d_id = $2 AND c_id = $3";
const TAKE_ORDER_ID: &str = "UPDATE district SET d_next_o_id = d_next_o_id + 1
    WHERE d_w_id = $1 AND d_id = $2 RETURNING d_next_o_id - 1, d_tax";
const INSERT_ORDER: &str = "INSERT INTO orders
    (o_w_id, o_d_id, o_id, o_c_id, o_entry_d, o_ol_cnt, o_all_local)
    VALUES ($1, $2, $3, $4, localtimestamp, $5, $6)";
const INSERT_NEW_ORDER: &str =
    "INSERT INTO new_order (no_w_id, no_d_id, no_o_id) VALUES ($1, $2, $3)";
const READ_ITEMS: &str =
    "SELECT i_id, i_price, i_name, i_data FROM item WHERE i_id = ANY ($1::int4[])";
const LOCK_STOCK: &str = "SELECT s_i_id, s_quantity, CASE $3::int4
        WHEN 1 THEN s_dist_01 WHEN 2 THEN s_dist_02 WHEN 3 THEN s_dist_03 WHEN 4 THEN s_dist_04
        WHEN 5 THEN s_dist_05 WHEN 6 THEN s_dist_06 WHEN 7 THEN s_dist_07 WHEN 8 THEN s_dist_08
        WHEN 9 THEN s_dist_09 ELSE s_dist_10 END, s_data
    FROM stock WHERE s_w_id = $1 AND s_i_id = ANY ($2::int4[]) ORDER BY s_i_id FOR UPDATE";
const UPDATE_STOCK: &str = "UPDATE stock SET s_quantity = quantity, s_ytd = s_ytd + sold,
        s_order_cnt = s_order_cnt + lines, s_remote_cnt = s_remote_cnt + lines * $6::int4
    FROM unnest($2::int4[], $3::int4[], $4::int4[], $5::int4[]) AS u (item, quantity, sold, lines)
    WHERE s_w_id = $1 AND s_i_id = ANY ($2::int4[]) AND s_i_id = item";
const INSERT_LINES: &str = "INSERT INTO order_line (ol_w_id, ol_d_id, ol_o_id,
        ol_number, ol_i_id, ol_supply_w_id, ol_quantity, ol_amount, ol_dist_info)
    SELECT $1::int4, $2::int4, $3::int4, *
    FROM unnest($4::int4[], $5::int4[], $6::int4[], $7::int4[], $8::numeric[], $9::text[])";

/// The input of a new order.
#[derive(Debug)]
pub(super) struct NewOrder {
    pub(super) district: District,
    pub(super) customer: u32,
    pub(super) lines: Vec<Line>,
}

#[derive(Debug)]
pub(super) struct Line {
    pub(super) item: u32,
    /// The warehouse that supplies the item.
    pub(super) supplier: u32,
    pub(super) quantity: u32,
}

impl Line {
    /// The item that does not exist. An order whose last line has it is rolled back.
    pub(super) const UNUSED_ITEM: u32 = 0;
}

/// A locked row of `stock`, with the changes that the order makes.
#[derive(Debug, Default)]
struct Stock {
    quantity: u32,
    /// The text for the order's district.
    info: String,
    sold: u32,
    lines: u32,
}

impl Stock {
    /// Takes the quantity of one line, and restocks if fewer than 10 would remain.
    fn take(&mut self, quantity: u32) {
        let restocked = if self.quantity >= quantity + 10 { 0 } else { 91 };
        self.quantity = self.quantity + restocked - quantity;
        self.sold += quantity;
        self.lines += 1;
    }
}

impl NewOrder {
    /// Enters the order, and returns whether to commit it.
    pub(super) async fn enter(&self, client: &mut Client) -> Result<bool, Error> {
        let Self { district: District { warehouse, id: district }, customer, lines } = self;
        first_row(client.execute(READ_WAREHOUSE, &[warehouse]).await?, "a warehouse")?;
        let taken = client.execute(TAKE_ORDER_ID, &[warehouse, district]).await?;
        let order: u32 = column(&first_row(taken, "a district")?, 0)?;
        let read = client.execute(READ_CUSTOMER, &[warehouse, district, customer]).await?;
        first_row(read, "a customer")?;
        let count = lines.len();
        let all_local = u8::from(lines.iter().all(|line| line.supplier == *warehouse));
        client
            .execute(INSERT_ORDER, &[warehouse, district, &order, customer, &count, &all_local])
            .await?;
        client.execute(INSERT_NEW_ORDER, &[warehouse, district, &order]).await?;

        let mut prices = BTreeMap::<u32, Cents>::new();
        let items = array(lines.iter().map(|line| line.item));
        for row in client.execute(READ_ITEMS, &[&items]).await?.rows {
            prices.insert(column(&row, 0)?, column(&row, 1)?);
        }
        // An order that will be rolled back still does the work for its valid lines (2.4.2.3).
        let valid: Vec<&Line> = lines.iter().filter(|it| it.item != Line::UNUSED_ITEM).collect();
        let infos = self.take_stock(client, &valid).await?;
        let mut amounts = Vec::new();
        for line in &valid {
            let price = prices.get(&line.item).ok_or_else(|| missing("item", line))?;
            amounts.push(Cents(price.0 * u64::from(line.quantity)));
        }
        let of_lines = |field: fn(&Line) -> u32| array(valid.iter().copied().map(field));
        let (numbers, items) = (array(1..=valid.len()), of_lines(|line| line.item));
        let (suppliers, quantities) = (of_lines(|it| it.supplier), of_lines(|it| it.quantity));
        let (amounts, infos) = (array(amounts), array(infos));
        let parameters: [Parameter<'_>; 9] = [
            warehouse,
            district,
            &order,
            &numbers,
            &items,
            &suppliers,
            &quantities,
            &amounts,
            &infos,
        ];
        client.execute(INSERT_LINES, &parameters).await?;
        Ok(valid.len() == count)
    }

    /// Updates the stock of `lines`, and returns the district's text for each of them.
    async fn take_stock(&self, client: &mut Client, lines: &[&Line]) -> Result<Vec<String>, Error> {
        let mut infos = vec![String::new(); lines.len()];
        for supplier in lines.iter().map(|line| line.supplier).collect::<BTreeSet<_>>() {
            let is_supplied = |line: &Line| line.supplier == supplier;
            let items = array(lines.iter().filter(|it| is_supplied(it)).map(|line| line.item));
            let mut stocks = BTreeMap::<u32, Stock>::new();
            let locked =
                client.execute(LOCK_STOCK, &[&supplier, &items, &self.district.id]).await?;
            for row in locked.rows {
                let (quantity, info) = (column(&row, 1)?, column(&row, 2)?);
                stocks.insert(column(&row, 0)?, Stock { quantity, info, ..Stock::default() });
            }
            // An item may be in several lines.
            for (line, info) in lines.iter().zip(&mut infos).filter(|(line, _)| is_supplied(line)) {
                let stock = stocks.get_mut(&line.item).ok_or_else(|| missing("stock", line))?;
                stock.take(line.quantity);
                info.clone_from(&stock.info);
            }
            let of_stocks = |field: fn(&Stock) -> u32| array(stocks.values().map(field));
            let (items, quantities) = (array(stocks.keys()), of_stocks(|stock| stock.quantity));
            let (sold, counts) = (of_stocks(|stock| stock.sold), of_stocks(|stock| stock.lines));
            let is_remote = u8::from(supplier != self.district.warehouse);
            client
                .execute(
                    UPDATE_STOCK,
                    &[&supplier, &items, &quantities, &sold, &counts, &is_remote],
                )
                .await?;
        }
        Ok(infos)
    }
}

fn missing(table: &str, line: &Line) -> Error {
    Error::UnexpectedData(format!("the table {table} has no row for item {}", line.item))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stock_is_refilled_before_it_falls_below_ten() {
        let mut stock = Stock { quantity: 15, ..Stock::default() };
        stock.take(5);
        assert_eq!(stock.quantity, 10);
        stock.take(1);
        assert_eq!((stock.quantity, stock.sold, stock.lines), (100, 6, 2));
    }
}
