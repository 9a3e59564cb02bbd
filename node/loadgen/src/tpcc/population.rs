//! The initial rows of the tables (4.3.3.1).
//!
//! The batches are the items, then each warehouse's stock and districts, and last the table
//! `warehouse`, which is therefore empty after an interrupted load. Times are the text `now`, which
//! the server resolves.

use std::ops::{Range, RangeInclusive};

use rand::RngExt as _;
use rand::rngs::StdRng;
use rand::seq::SliceRandom as _;

use super::regions::Regions;
use super::scale::{DISTRICTS, LOAD_LAST_NAME_CONSTANT, NAME, ORDER_LINES, Scale, last_name};
use super::schema;
use crate::load::{self, Dataset, Rows, Table};
use crate::random::alphanumeric;
use crate::value::Cents;

/// The rows in a batch of items or stock.
const BATCH_ITEMS: u64 = 2500;
/// The payment that every customer has made.
const FIRST_PAYMENT: Cents = Cents(1000);
const NULL: &str = "\\N";

pub(super) struct Population(pub(super) Scale, pub(super) Regions);

impl Dataset for Population {
    const NAME: &str = NAME;
    const TABLES: &[Table] = schema::TABLES;

    fn database_statements(&self, database: &str) -> Vec<String> {
        self.1.statements(database)
    }

    fn create_statement(&self, table: &str, statement: &str) -> String {
        self.1.localize(table, statement, self.0.warehouses)
    }

    fn batches(&self) -> u64 {
        self.item_batches() + u64::from(self.0.warehouses) * self.warehouse_batches() + 1
    }

    fn batch(&self, number: u64, rng: &mut StdRng) -> Vec<Rows> {
        let item_part = |number| load::part(self.0.items.into(), BATCH_ITEMS, number);
        let Some(number) = number.checked_sub(self.item_batches()) else {
            return vec![items(item_part(number), rng)];
        };
        let (warehouse, number) =
            (number / self.warehouse_batches() + 1, number % self.warehouse_batches());
        if warehouse > self.0.warehouses.into() {
            return vec![self.warehouses(rng)];
        }
        let Some(district) = number.checked_sub(self.item_batches()) else {
            return vec![stock(warehouse, item_part(number), rng)];
        };
        let key = format!("{warehouse}\t{}", district + 1);
        let mut tables = vec![self.district(&key, rng)];
        tables.extend(self.customers(&key, rng));
        tables.extend(self.orders(warehouse, &key, rng));
        tables
    }
}

impl Population {
    fn item_batches(&self) -> u64 {
        u64::from(self.0.items).div_ceil(BATCH_ITEMS)
    }

    fn warehouse_batches(&self) -> u64 {
        self.item_batches() + u64::from(DISTRICTS)
    }

    /// The sum of the first payments in this many districts.
    fn first_payments(&self, districts: u32) -> Cents {
        Cents(FIRST_PAYMENT.0 * u64::from(self.0.customers * districts))
    }

    fn warehouses(&self, rng: &mut StdRng) -> Rows {
        let (mut rows, ytd) = (Rows::new("warehouse"), self.first_payments(DISTRICTS));
        for id in 1..=self.0.warehouses {
            let (name, address, tax) = (text(rng, 6..=10), address(rng), rate(rng, 2000));
            rows.push(format_args!("{id}\t{name}\t{address}\t{tax}\t{ytd}"));
        }
        rows
    }

    /// Returns the row of a district. Its `key` is the two columns of its primary key.
    fn district(&self, key: &str, rng: &mut StdRng) -> Rows {
        let (name, address, tax) = (text(rng, 6..=10), address(rng), rate(rng, 2000));
        let (ytd, next_order) = (self.first_payments(1), self.0.customers + 1);
        let mut rows = Rows::new("district");
        rows.push(format_args!("{key}\t{name}\t{address}\t{tax}\t{ytd}\t{next_order}"));
        rows
    }

    fn customers(&self, key: &str, rng: &mut StdRng) -> [Rows; 2] {
        let (mut customers, mut history) = (Rows::new("customer"), Rows::new("history"));
        for id in 1..=self.0.customers {
            let last = if id <= self.0.last_names() {
                last_name(id - 1)
            } else {
                self.0.draw_last_name(LOAD_LAST_NAME_CONSTANT, rng)
            };
            let (first, address) = (text(rng, 8..=16), address(rng));
            let phone = rng.random_range(0..10_u64.pow(16));
            let credit = if rng.random_ratio(1, 10) { "BC" } else { "GC" };
            let (discount, data) = (rate(rng, 5000), text(rng, 300..=500));
            customers.push(format_args!(
                "{key}\t{id}\t{first}\tOE\t{last}\t{address}\t{phone:016}\tnow\t{credit}\t\
                 50000.00\t{discount}\t-{FIRST_PAYMENT}\t{FIRST_PAYMENT}\t1\t0\t{data}"
            ));
            let data = text(rng, 12..=24);
            history.push(format_args!("{key}\t{id}\t1\t{key}\tnow\t{FIRST_PAYMENT}\t{data}"));
        }
        [customers, history]
    }

    fn orders(&self, warehouse: u64, key: &str, rng: &mut StdRng) -> [Rows; 3] {
        let [mut orders, mut new_orders, mut lines] =
            ["orders", "new_order", "order_line"].map(Rows::new);
        let mut customers: Vec<u32> = (1..=self.0.customers).collect();
        customers.shuffle(rng);
        for (id, customer) in (1_u32..).zip(customers) {
            let is_delivered = id <= self.0.delivered_orders();
            let (carrier, delivered) = if is_delivered {
                (rng.random_range(1..=10).to_string(), "now")
            } else {
                new_orders.push(format_args!("{key}\t{id}"));
                (NULL.to_owned(), NULL)
            };
            let count = rng.random_range(ORDER_LINES);
            orders.push(format_args!("{key}\t{id}\t{customer}\tnow\t{carrier}\t{count}\t1"));
            for number in 1..=count {
                let (item, info) = (rng.random_range(1..=self.0.items), alphanumeric(rng, 24));
                let amount = Cents(if is_delivered { 0 } else { rng.random_range(1..=999_999) });
                lines.push(format_args!(
                    "{key}\t{id}\t{number}\t{item}\t{warehouse}\t{delivered}\t5\t{amount}\t{info}"
                ));
            }
        }
        [orders, new_orders, lines]
    }
}

/// Returns the items with these indexes, which count from 0.
fn items(indexes: Range<u64>, rng: &mut StdRng) -> Rows {
    let mut rows = Rows::new("item");
    for id in indexes.map(|index| index + 1) {
        let (image, name) = (rng.random_range(1..=10_000), text(rng, 14..=24));
        let (price, data) = (Cents(rng.random_range(100..=10_000)), brand_data(rng));
        rows.push(format_args!("{id}\t{image}\t{name}\t{price}\t{data}"));
    }
    rows
}

fn stock(warehouse: u64, indexes: Range<u64>, rng: &mut StdRng) -> Rows {
    let mut rows = Rows::new("stock");
    for id in indexes.map(|index| index + 1) {
        let infos = [(); DISTRICTS as usize].map(|()| alphanumeric(rng, 24)).join("\t");
        let (quantity, data) = (rng.random_range(10..=100), brand_data(rng));
        rows.push(format_args!("{warehouse}\t{id}\t{quantity}\t{infos}\t0\t0\t0\t{data}"));
    }
    rows
}

/// Returns a random a-string (4.3.2.2).
fn text(rng: &mut StdRng, lengths: RangeInclusive<usize>) -> String {
    let length = rng.random_range(lengths);
    alphanumeric(rng, length)
}

/// Returns a rate of up to `max` ten-thousandths.
fn rate(rng: &mut StdRng, max: u32) -> String {
    format!("0.{:04}", rng.random_range(0..=max))
}

/// Returns five columns: two streets, a city, a state and a zip code (4.3.2.7).
fn address(rng: &mut StdRng) -> String {
    let streets_and_city = [(); 3].map(|()| text(rng, 10..=20)).join("\t");
    let state = String::from_iter([(); 2].map(|()| rng.random_range('A'..='Z')));
    format!("{streets_and_city}\t{state}\t{:04}11111", rng.random_range(0..10_000))
}

/// Returns the data of an item or its stock. A tenth contain the word that marks a brand.
fn brand_data(rng: &mut StdRng) -> String {
    const MARK: &str = "ORIGINAL";
    let mut data = text(rng, 26..=50);
    if rng.random_ratio(1, 10) {
        let start = rng.random_range(0..=data.len() - MARK.len());
        data.replace_range(start..start + MARK.len(), MARK);
    }
    data
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use super::*;
    use crate::random::Stream;

    fn generate(scale: Scale, seed: u64) -> Vec<Rows> {
        let population = Population(
            scale,
            Regions { names: Vec::new(), goal: super::super::SurvivalGoal::Zone },
        );
        let batch = |number| population.batch(number, &mut Stream::Batch(number).rng(seed));
        (0..population.batches()).flat_map(batch).collect()
    }

    fn by_table(batches: &[Rows]) -> BTreeMap<&str, Vec<Vec<&str>>> {
        let mut tables = BTreeMap::<_, Vec<_>>::new();
        for rows in batches {
            let split = rows.text.lines().map(|line| line.split('\t').collect());
            tables.entry(rows.table).or_default().extend(split);
        }
        tables
    }

    #[test]
    fn rows_depend_only_on_the_seed() {
        let (scale, seed) = (Scale::new(1, 300), crdb_testkit::seed());
        assert!(generate(scale, seed) == generate(scale, seed));
        assert!(generate(scale, seed) != generate(scale, seed ^ 1));
    }

    #[test]
    fn tables_have_their_sizes_and_unique_keys() {
        let batches = generate(Scale::new(2, 30), crdb_testkit::seed());
        assert_eq!(batches.last().unwrap().table, "warehouse");
        let tables = by_table(&batches);
        let lines = tables["orders"].iter().map(|order| order[6].parse::<usize>().unwrap()).sum();
        for (table, key_columns, size) in [
            ("warehouse", 1, 2),
            ("district", 2, 20),
            ("customer", 3, 2000),
            ("history", 4, 2000),
            ("orders", 3, 2000),
            ("new_order", 3, 600),
            ("order_line", 4, lines),
            ("item", 1, 3333),
            ("stock", 2, 6666),
        ] {
            let keys: BTreeSet<_> = tables[table].iter().map(|row| &row[..key_columns]).collect();
            assert_eq!((tables[table].len(), keys.len()), (size, size), "{table}");
        }
        let ordering: BTreeSet<_> = tables["orders"].iter().map(|o| (o[0], o[1], o[3])).collect();
        assert_eq!(ordering.len(), 2000, "every customer has one order");
        let names: BTreeSet<_> = tables["customer"].iter().map(|c| (c[0], c[1], c[5])).collect();
        assert_eq!(names.len(), 20 * 34, "every district has every last name");
        let bad_credit = tables["customer"].iter().filter(|row| row[13] == "BC").count();
        let brands = tables["item"].iter().filter(|row| row[4].contains("ORIGINAL")).count();
        assert!(bad_credit.abs_diff(200) < 90 && brands.abs_diff(333) < 110);
    }
}
