//! An emulated terminal: the mix of transactions (5.2.3), their inputs, and its pauses (5.2.5).

use std::time::Duration;

use rand::RngExt as _;
use rand::rngs::StdRng;
use rand_distr::Exp1;

use super::new_order::{Line, NewOrder};
use super::scale::{DISTRICTS, District, NAME, ORDER_LINES, RunConstants, Scale};
use super::transactions::{Customer, CustomerKey, Input, Payment};
use crate::run::{Step, Worker};
use crate::stats::Figures;
use crate::value::Cents;

const NEW_ORDER: &str = "newOrder";
const PAYMENT: &str = "payment";
const ORDER_STATUS: &str = "orderStatus";
const DELIVERY: &str = "delivery";
const STOCK_LEVEL: &str = "stockLevel";

/// The longest think time, as a multiple of the mean (5.2.5.4).
const MAX_THINK_FACTOR: f64 = 10.0;

/// One of the `terminals` of a run.
#[derive(Debug)]
pub(super) struct Terminal {
    pub(super) scale: Scale,
    pub(super) constants: RunConstants,
    /// The first of the warehouses that have terminals in this run, and their number.
    pub(super) first_home: u32,
    pub(super) homes: u32,
    /// Its number, from 0.
    pub(super) number: u32,
    pub(super) terminals: u32,
    pub(super) is_paced: bool,
}

impl Worker for Terminal {
    const NAME: &str = NAME;
    const OPERATIONS: &[&str] = &[NEW_ORDER, PAYMENT, ORDER_STATUS, DELIVERY, STOCK_LEVEL];
    type Transaction = Input;

    fn next(&mut self, rng: &mut StdRng) -> Step<Input> {
        let warehouse = self.home_warehouse(rng);
        let district = District { warehouse, id: rng.random_range(1..=DISTRICTS) };
        // The keying time and the mean think time are in seconds.
        let (name, keying, think, input) = match rng.random_range(0..100) {
            0..45 => (NEW_ORDER, 18, 12.0, Input::NewOrder(self.new_order(district, rng))),
            45..88 => (PAYMENT, 3, 12.0, Input::Payment(self.payment(district, rng))),
            88..92 => (ORDER_STATUS, 2, 10.0, Input::OrderStatus(self.customer(district, rng))),
            92..96 => {
                (DELIVERY, 2, 5.0, Input::Delivery { warehouse, carrier: rng.random_range(1..=10) })
            }
            _ => {
                // Each terminal of a warehouse watches the stock of one district (2.8.1.1).
                let id = self.number / self.homes % DISTRICTS + 1;
                let (district, threshold) = (District { warehouse, id }, rng.random_range(10..=20));
                (STOCK_LEVEL, 2, 5.0, Input::StockLevel { district, threshold })
            }
        };
        let mut step = Step::unpaced(name, input);
        if self.is_paced {
            let factor = rng.sample::<f64, _>(Exp1).min(MAX_THINK_FACTOR);
            step.pause_before = Duration::from_secs(keying);
            step.pause_after = Duration::from_secs_f64(think * factor);
        }
        step
    }

    fn tpmc(operations: &[Figures]) -> Option<f64> {
        let new_orders = operations.iter().find(|figures| figures.name == NEW_ORDER);
        new_orders.map(|figures| figures.per_second * 60.0)
    }
}

impl Terminal {
    /// Returns the terminal's warehouse. If there are fewer terminals than warehouses, each has
    /// several and draws one, so that all data is used.
    fn home_warehouse(&self, rng: &mut StdRng) -> u32 {
        let first = self.number % self.homes;
        let count = (self.homes - first).div_ceil(self.terminals);
        first + self.terminals * rng.random_range(0..count) + self.first_home
    }

    /// Draws a warehouse other than `home`, if there is one.
    fn remote_warehouse(&self, home: u32, rng: &mut StdRng) -> u32 {
        if self.scale.warehouses == 1 {
            return home;
        }
        let other = rng.random_range(1..self.scale.warehouses);
        other + u32::from(other >= home)
    }

    /// Draws the input of a new order (2.4.1).
    fn new_order(&self, district: District, rng: &mut StdRng) -> NewOrder {
        let home = district.warehouse;
        let line = |rng: &mut StdRng| Line {
            item: self.scale.draw_item(self.constants.item, rng),
            supplier: if rng.random_ratio(1, 100) {
                self.remote_warehouse(home, rng)
            } else {
                home
            },
            quantity: rng.random_range(1..=10),
        };
        let mut lines: Vec<Line> = (0..rng.random_range(ORDER_LINES)).map(|_| line(rng)).collect();
        if let Some(last) = lines.last_mut().filter(|_| rng.random_ratio(1, 100)) {
            last.item = Line::UNUSED_ITEM;
        }
        let customer = self.scale.draw_customer(self.constants.customer, rng);
        NewOrder { district, customer, lines }
    }

    /// Draws the input of a payment (2.5.1).
    fn payment(&self, district: District, rng: &mut StdRng) -> Payment {
        let mut home = district;
        if rng.random_ratio(15, 100) {
            let warehouse = self.remote_warehouse(district.warehouse, rng);
            home = District { warehouse, id: rng.random_range(1..=DISTRICTS) };
        }
        let amount = Cents(rng.random_range(100..=500_000));
        Payment { district, customer: self.customer(home, rng), amount }
    }

    fn customer(&self, district: District, rng: &mut StdRng) -> Customer {
        let key = if rng.random_ratio(60, 100) {
            CustomerKey::LastName(self.scale.draw_last_name(self.constants.last_name, rng))
        } else {
            CustomerKey::Id(self.scale.draw_customer(self.constants.customer, rng))
        };
        Customer { district, key }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::random::Stream;

    fn steps(warehouses: u32, number: u32, terminals: u32, count: usize) -> Vec<Step<Input>> {
        let mut rng = Stream::Inputs(number).rng(crdb_testkit::seed());
        let (scale, constants) = (Scale::new(warehouses, 1), RunConstants::draw(&mut rng));
        let mut terminal = Terminal {
            scale,
            constants,
            first_home: 1,
            homes: warehouses,
            number,
            terminals,
            is_paced: true,
        };
        (0..count).map(|_| terminal.next(&mut rng)).collect()
    }

    /// Checks the share of `true` in a sample, within six standard deviations.
    #[track_caller]
    fn assert_share(sample: impl Iterator<Item = bool>, expected: f64) {
        let (hits, size) = sample.fold((0.0, 0.0), |(n, all), hit| (n + f64::from(hit), all + 1.0));
        let tolerance = 6.0 * (expected * (1.0 - expected) / size).sqrt();
        assert!((hits / size - expected).abs() < tolerance, "{hits} of {size}, not {expected}");
    }

    #[test]
    fn the_mix_and_the_inputs_have_the_shares_of_the_specification() {
        let steps = steps(3, 1, 30, 40_000);
        for (name, share) in Terminal::OPERATIONS.iter().zip([0.45, 0.43, 0.04, 0.04, 0.04]) {
            assert_share(steps.iter().map(|step| step.name == *name), share);
        }
        let (mut orders, mut payments) = (Vec::new(), Vec::new());
        for step in steps {
            match step.transaction {
                Input::NewOrder(order) => orders.push(order.lines),
                Input::Payment(payment) => payments.push(payment.customer),
                _ => {}
            }
        }
        assert_share(orders.iter().map(|it| it.last().unwrap().item == Line::UNUSED_ITEM), 0.01);
        assert_share(orders.iter().map(|lines| lines.len() == 15), 1.0 / 11.0);
        assert_share(orders.iter().flatten().map(|line| line.supplier != 2), 0.01);
        assert_share(payments.iter().map(|customer| customer.district.warehouse != 2), 0.15);
        assert_share(payments.iter().map(|it| matches!(it.key, CustomerKey::Id(_))), 0.4);
    }

    #[test]
    fn pauses_limit_a_warehouse_to_the_known_throughput() {
        let steps = steps(1, 0, 10, 40_000);
        let time: Duration = steps.iter().map(|step| step.pause_before + step.pause_after).sum();
        let orders = steps.iter().filter(|step| step.name == NEW_ORDER).count();
        let tpmc = 10.0 * orders as f64 * 60.0 / time.as_secs_f64();
        assert!((tpmc - 12.86).abs() < 0.4, "{tpmc}");
    }

    #[test]
    fn terminals_divide_the_warehouses_among_them() {
        let homes = |warehouses, number, terminals| {
            let home = |step: Step<Input>| match step.transaction {
                Input::Payment(payment) => Some(payment.district.warehouse),
                _ => None,
            };
            let steps = steps(warehouses, number, terminals, 500);
            Vec::from_iter(steps.into_iter().filter_map(home).collect::<BTreeSet<_>>())
        };
        assert_eq!([homes(5, 0, 2), homes(5, 1, 2)], [vec![1, 3, 5], vec![2, 4]]);
        assert_eq!([0, 1, 2].map(|number| homes(2, number, 3)), [[1], [2], [1]]);
    }
}
