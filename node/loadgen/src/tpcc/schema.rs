//! The nine tables (1.3), without foreign keys.
//!
//! `history` has a primary key, which the specification leaves out: the customer and the number of
//! the payment. `w_ytd` and `d_ytd` have four more digits, so that unpaced runs cannot overflow.

use crate::load::Table;

pub(super) const TABLES: &[Table] = &[
    Table { name: "warehouse", create: &[WAREHOUSE] },
    Table { name: "district", create: &[DISTRICT] },
    Table { name: "customer", create: &[CUSTOMER, CUSTOMER_NAME] },
    Table { name: "history", create: &[HISTORY] },
    Table { name: "orders", create: &[ORDERS, ORDERS_CUSTOMER] },
    Table { name: "new_order", create: &[NEW_ORDER] },
    Table { name: "order_line", create: &[ORDER_LINE] },
    Table { name: "item", create: &[ITEM] },
    Table { name: "stock", create: &[STOCK] },
];

const WAREHOUSE: &str = "CREATE TABLE warehouse (
    w_id int4 NOT NULL,
    w_name varchar(10) NOT NULL,
    w_street_1 varchar(20) NOT NULL,
    w_street_2 varchar(20) NOT NULL,
    w_city varchar(20) NOT NULL,
    w_state char(2) NOT NULL,
    w_zip char(9) NOT NULL,
    w_tax numeric(4, 4) NOT NULL,
    w_ytd numeric(16, 2) NOT NULL,
    PRIMARY KEY (w_id)
)";

const DISTRICT: &str = "CREATE TABLE district (
    d_w_id int4 NOT NULL,
    d_id int4 NOT NULL,
    d_name varchar(10) NOT NULL,
    d_street_1 varchar(20) NOT NULL,
    d_street_2 varchar(20) NOT NULL,
    d_city varchar(20) NOT NULL,
    d_state char(2) NOT NULL,
    d_zip char(9) NOT NULL,
    d_tax numeric(4, 4) NOT NULL,
    d_ytd numeric(16, 2) NOT NULL,
    d_next_o_id int4 NOT NULL,
    PRIMARY KEY (d_w_id, d_id)
)";

const CUSTOMER: &str = "CREATE TABLE customer (
    c_w_id int4 NOT NULL,
    c_d_id int4 NOT NULL,
    c_id int4 NOT NULL,
    c_first varchar(16) NOT NULL,
    c_middle char(2) NOT NULL,
    c_last varchar(16) NOT NULL,
    c_street_1 varchar(20) NOT NULL,
    c_street_2 varchar(20) NOT NULL,
    c_city varchar(20) NOT NULL,
    c_state char(2) NOT NULL,
    c_zip char(9) NOT NULL,
    c_phone char(16) NOT NULL,
    c_since timestamp NOT NULL,
    c_credit char(2) NOT NULL,
    c_credit_lim numeric(12, 2) NOT NULL,
    c_discount numeric(4, 4) NOT NULL,
    c_balance numeric(12, 2) NOT NULL,
    c_ytd_payment numeric(12, 2) NOT NULL,
    c_payment_cnt int4 NOT NULL,
    c_delivery_cnt int4 NOT NULL,
    c_data varchar(500) NOT NULL,
    PRIMARY KEY (c_w_id, c_d_id, c_id)
)";

const CUSTOMER_NAME: &str =
    "CREATE INDEX customer_name ON customer (c_w_id, c_d_id, c_last, c_first)";

const HISTORY: &str = "CREATE TABLE history (
    h_c_w_id int4 NOT NULL,
    h_c_d_id int4 NOT NULL,
    h_c_id int4 NOT NULL,
    h_c_payment_cnt int4 NOT NULL,
    h_w_id int4 NOT NULL,
    h_d_id int4 NOT NULL,
    h_date timestamp NOT NULL,
    h_amount numeric(6, 2) NOT NULL,
    h_data varchar(24) NOT NULL,
    PRIMARY KEY (h_c_w_id, h_c_d_id, h_c_id, h_c_payment_cnt)
)";

const ORDERS: &str = "CREATE TABLE orders (
    o_w_id int4 NOT NULL,
    o_d_id int4 NOT NULL,
    o_id int4 NOT NULL,
    o_c_id int4 NOT NULL,
    o_entry_d timestamp NOT NULL,
    o_carrier_id int4,
    o_ol_cnt int4 NOT NULL,
    o_all_local int4 NOT NULL,
    PRIMARY KEY (o_w_id, o_d_id, o_id)
)";

const ORDERS_CUSTOMER: &str =
    "CREATE INDEX orders_customer ON orders (o_w_id, o_d_id, o_c_id, o_id)";

const NEW_ORDER: &str = "CREATE TABLE new_order (
    no_w_id int4 NOT NULL,
    no_d_id int4 NOT NULL,
    no_o_id int4 NOT NULL,
    PRIMARY KEY (no_w_id, no_d_id, no_o_id)
)";

const ORDER_LINE: &str = "CREATE TABLE order_line (
    ol_w_id int4 NOT NULL,
    ol_d_id int4 NOT NULL,
    ol_o_id int4 NOT NULL,
    ol_number int4 NOT NULL,
    ol_i_id int4 NOT NULL,
    ol_supply_w_id int4 NOT NULL,
    ol_delivery_d timestamp,
    ol_quantity int4 NOT NULL,
    ol_amount numeric(6, 2) NOT NULL,
    ol_dist_info char(24) NOT NULL,
    PRIMARY KEY (ol_w_id, ol_d_id, ol_o_id, ol_number)
)";

const ITEM: &str = "CREATE TABLE item (
    i_id int4 NOT NULL,
    i_im_id int4 NOT NULL,
    i_name varchar(24) NOT NULL,
    i_price numeric(5, 2) NOT NULL,
    i_data varchar(50) NOT NULL,
    PRIMARY KEY (i_id)
)";

const STOCK: &str = "CREATE TABLE stock (
    s_w_id int4 NOT NULL,
    s_i_id int4 NOT NULL,
    s_quantity int4 NOT NULL,
    s_dist_01 char(24) NOT NULL,
    s_dist_02 char(24) NOT NULL,
    s_dist_03 char(24) NOT NULL,
    s_dist_04 char(24) NOT NULL,
    s_dist_05 char(24) NOT NULL,
    s_dist_06 char(24) NOT NULL,
    s_dist_07 char(24) NOT NULL,
    s_dist_08 char(24) NOT NULL,
    s_dist_09 char(24) NOT NULL,
    s_dist_10 char(24) NOT NULL,
    s_ytd int4 NOT NULL,
    s_order_cnt int4 NOT NULL,
    s_remote_cnt int4 NOT NULL,
    s_data varchar(50) NOT NULL,
    PRIMARY KEY (s_w_id, s_i_id)
)";
