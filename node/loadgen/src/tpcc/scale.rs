//! The sizes of the tables, and the non-uniform distributions of their keys.

use std::ops::RangeInclusive;

use crdb_shell::Client;
use rand::RngExt;

use crate::error::Error;
use crate::value::{first_row, nullable};

pub(super) const NAME: &str = "tpcc";
pub(super) const MAX_WAREHOUSES: u32 = 100_000;
/// The districts of a warehouse.
pub(super) const DISTRICTS: u32 = 10;
/// The possible numbers of lines in an order.
pub(super) const ORDER_LINES: RangeInclusive<u32> = 5..=15;
const ITEMS: u32 = 100_000;
/// The customers of a district.
const CUSTOMERS: u32 = 3000;
const LAST_NAMES: u32 = 1000;

/// The syllables of last names (4.3.2.3).
const SYLLABLES: [&str; 10] =
    ["BAR", "OUGHT", "ABLE", "PRI", "PRES", "ESE", "ANTI", "CALLY", "ATION", "EING"];
/// The constant C of NURand for the last names that are loaded.
pub(super) const LOAD_LAST_NAME_CONSTANT: u32 = 123;

/// The key of a district.
#[derive(Clone, Copy, Debug)]
pub(super) struct District {
    pub(super) warehouse: u32,
    pub(super) id: u32,
}

/// The sizes of the tables. All IDs count from 1.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Scale {
    pub(super) warehouses: u32,
    pub(super) items: u32,
    /// The customers of a district, and also its initial orders.
    pub(super) customers: u32,
}

impl Scale {
    pub(super) fn new(warehouses: u32, divisor: u32) -> Self {
        Self { warehouses, items: ITEMS / divisor, customers: CUSTOMERS / divisor }
    }

    /// Reads the scale of loaded tables.
    pub(super) async fn read(client: &mut Client) -> Result<Self, Error> {
        let sizes = "SELECT (SELECT max(w_id) FROM warehouse), (SELECT max(i_id) FROM item),
            (SELECT max(c_id) FROM customer WHERE c_w_id = 1 AND c_d_id = 1)";
        let row = first_row(client.run(sizes).await?, "the sizes")?;
        let size = |column, table, max| {
            let size = nullable(&row, column)?.filter(|size| (1..=max).contains(size));
            size.ok_or_else(|| {
                Error::UnexpectedData(format!("the table {table} is empty, or has invalid IDs"))
            })
        };
        Ok(Self {
            warehouses: size(0, "warehouse", MAX_WAREHOUSES)?,
            items: size(1, "item", ITEMS)?,
            customers: size(2, "customer", CUSTOMERS)?,
        })
    }

    /// The initial orders of a district that are already delivered: 2,100 of 3,000.
    pub(super) fn delivered_orders(self) -> u32 {
        self.customers * 7 / 10
    }

    /// The number of different last names. Every district has each of them.
    pub(super) fn last_names(self) -> u32 {
        self.customers.div_ceil(CUSTOMERS / LAST_NAMES)
    }

    pub(super) fn draw_item(self, constant: u32, rng: &mut impl RngExt) -> u32 {
        nurand(scaled(8191, self.items, ITEMS), 1..=self.items, constant, rng)
    }

    pub(super) fn draw_customer(self, constant: u32, rng: &mut impl RngExt) -> u32 {
        nurand(scaled(1023, self.customers, CUSTOMERS), 1..=self.customers, constant, rng)
    }

    pub(super) fn draw_last_name(self, constant: u32, rng: &mut impl RngExt) -> String {
        let names = self.last_names();
        last_name(nurand(scaled(255, names, LAST_NAMES), 0..=names - 1, constant, rng))
    }
}

/// The constants C of NURand, which all terminals of a run share (2.1.6).
#[derive(Clone, Copy, Debug)]
pub(super) struct RunConstants {
    pub(super) item: u32,
    pub(super) customer: u32,
    pub(super) last_name: u32,
}

impl RunConstants {
    pub(super) fn draw(rng: &mut impl RngExt) -> Self {
        // The names that are popular in the run must not be the frequent ones (2.1.6.1).
        let delta = loop {
            let delta = rng.random_range(65..=119);
            if delta != 96 && delta != 112 {
                break delta;
            }
        };
        Self {
            item: rng.random_range(0..=8191),
            customer: rng.random_range(0..=1023),
            last_name: LOAD_LAST_NAME_CONSTANT + delta,
        }
    }
}

/// The function NURand(A, x, y) (2.1.6).
fn nurand(a: u32, range: RangeInclusive<u32>, constant: u32, rng: &mut impl RngExt) -> u32 {
    let (low, high) = (*range.start(), *range.end());
    ((rng.random_range(0..=a) | rng.random_range(range)) + constant) % (high - low + 1) + low
}

/// Shrinks the bit mask A of NURand with its range, so that a scaled-down table has hot rows too.
fn scaled(a: u32, size: u32, full_size: u32) -> u32 {
    ((a + 1) * size / full_size).next_power_of_two() - 1
}

/// Returns the last name for a number below 1,000.
pub(super) fn last_name(number: u32) -> String {
    let digits = [number / 100, number / 10 % 10, number % 10];
    digits.iter().filter_map(|digit| SYLLABLES.get(*digit as usize).copied()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::random::Stream;

    #[test]
    fn last_names_are_those_of_the_specification() {
        assert_eq!([371, 40].map(last_name), ["PRICALLYOUGHT", "BARPRESBAR"]);
    }

    #[test]
    fn the_full_scale_is_that_of_the_specification() {
        let scale = Scale::new(1, 1);
        assert_eq!((scale.delivered_orders(), scale.last_names()), (2100, 1000));
        assert_eq!([scaled(8191, ITEMS, ITEMS), scaled(8191, 1000, ITEMS)], [8191, 127]);
    }

    #[test]
    fn nurand_stays_in_range_and_favours_set_bits() {
        let mut rng = Stream::Constants.rng(crdb_testkit::seed());
        let draws: Vec<u32> = (0..50_000).map(|_| nurand(255, 0..=999, 7, &mut rng)).collect();
        assert!(draws.iter().all(|draw| *draw <= 999));
        // The probability of 255 before the shift is 3^8 / 256 / 1000.
        let hottest = draws.iter().filter(|draw| **draw == 255 + 7).count();
        assert!(hottest.abs_diff(1281) < 220, "{hottest}");
    }

    #[test]
    fn the_constant_for_last_names_keeps_its_distance_from_the_load() {
        let mut rng = Stream::Constants.rng(crdb_testkit::seed());
        for _ in 0..1000 {
            let constant = RunConstants::draw(&mut rng).last_name;
            let delta = constant.abs_diff(LOAD_LAST_NAME_CONSTANT);
            assert!(constant <= 255 && matches!(delta, 65..=95 | 97..=111 | 113..=119), "{delta}");
        }
    }
}
