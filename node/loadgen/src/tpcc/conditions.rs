//! The twelve consistency conditions (3.3.2).
//!
//! Each is one query for the rows that violate it. A query reads one snapshot, so the conditions
//! also hold during a run. Most read one warehouse at a time, which bounds the server's memory.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use crdb_shell::{Client, Parameter};
use tokio::task::JoinSet;

use super::scale::Scale;
use crate::check::Verdict;
use crate::cluster::Cluster;
use crate::error::Error;
use crate::session::{Isolation, Session, Transaction, join_next};

/// The number of conditions that are checked at once.
const SESSIONS: u32 = 4;

struct Condition {
    /// The number of its clause.
    name: &'static str,
    description: &'static str,
    /// The names of the query's columns.
    columns: &'static str,
    /// The query for violations. `$1` is a warehouse, and `$2` the number of a district's orders
    /// that were loaded as delivered. A query without parameters reads all warehouses.
    query: &'static str,
}

const CONDITIONS: [Condition; 12] = [
    Condition {
        name: "3.3.2.1",
        description: "w_ytd is the sum of the warehouse's d_ytd",
        columns: "w_id, w_ytd, sum(d_ytd)",
        query: "SELECT w_id, w_ytd, total FROM warehouse
            LEFT JOIN (SELECT d_w_id, sum(d_ytd) AS total FROM district GROUP BY d_w_id) AS d
                ON d_w_id = w_id
            WHERE w_ytd IS DISTINCT FROM total LIMIT 1",
    },
    Condition {
        name: "3.3.2.2",
        description: "d_next_o_id follows the district's last order and last new order",
        columns: "d_w_id, d_id, d_next_o_id, max(o_id), max(no_o_id)",
        query: "SELECT d_w_id, d_id, d_next_o_id, last_order, last_new FROM district
            LEFT JOIN (SELECT o_d_id, max(o_id) AS last_order FROM orders
                WHERE o_w_id = $1 GROUP BY o_d_id) AS o ON o_d_id = d_id
            LEFT JOIN (SELECT no_d_id, max(no_o_id) AS last_new FROM new_order
                WHERE no_w_id = $1 GROUP BY no_d_id) AS n ON no_d_id = d_id
            WHERE d_w_id = $1
                AND (d_next_o_id - 1 IS DISTINCT FROM last_order OR d_next_o_id - 1 <> last_new)
            LIMIT 1",
    },
    Condition {
        name: "3.3.2.3",
        description: "a district's new orders have no gaps",
        columns: "no_w_id, no_d_id, min(no_o_id), max(no_o_id), count",
        query: "SELECT no_w_id, no_d_id, min(no_o_id), max(no_o_id), count(*) FROM new_order
            WHERE no_w_id = $1 GROUP BY no_w_id, no_d_id
            HAVING max(no_o_id) - min(no_o_id) + 1 <> count(*) LIMIT 1",
    },
    Condition {
        name: "3.3.2.4",
        description: "the sum of a district's o_ol_cnt is the number of its order lines",
        columns: "d_w_id, d_id, sum(o_ol_cnt), lines",
        query: "SELECT d_w_id, d_id, total, lines FROM district
            LEFT JOIN (SELECT o_d_id, sum(o_ol_cnt) AS total FROM orders
                WHERE o_w_id = $1 GROUP BY o_d_id) AS o ON o_d_id = d_id
            LEFT JOIN (SELECT ol_d_id, count(*) AS lines FROM order_line
                WHERE ol_w_id = $1 GROUP BY ol_d_id) AS l ON ol_d_id = d_id
            WHERE d_w_id = $1 AND total IS DISTINCT FROM lines LIMIT 1",
    },
    Condition {
        name: "3.3.2.5",
        description: "an order has no carrier exactly if it is a new order",
        columns: "o_w_id, o_d_id, o_id, o_carrier_id, no_o_id",
        query: "SELECT o_w_id, o_d_id, o_id, o_carrier_id, no_o_id FROM orders
            LEFT JOIN (SELECT no_d_id, no_o_id FROM new_order WHERE no_w_id = $1) AS n
                ON no_d_id = o_d_id AND no_o_id = o_id
            WHERE o_w_id = $1 AND (o_carrier_id IS NULL) = (no_o_id IS NULL) LIMIT 1",
    },
    Condition {
        name: "3.3.2.6",
        description: "o_ol_cnt is the number of the order's lines",
        columns: "o_w_id, o_d_id, o_id, o_ol_cnt, lines",
        query: "SELECT o_w_id, o_d_id, o_id, o_ol_cnt, lines FROM orders
            LEFT JOIN (SELECT ol_d_id, ol_o_id, count(*) AS lines FROM order_line
                WHERE ol_w_id = $1 GROUP BY ol_d_id, ol_o_id) AS l
                ON ol_d_id = o_d_id AND ol_o_id = o_id
            WHERE o_w_id = $1 AND o_ol_cnt IS DISTINCT FROM lines LIMIT 1",
    },
    Condition {
        name: "3.3.2.7",
        description: "an order line has a delivery date exactly if its order has a carrier",
        columns: "ol_w_id, ol_d_id, ol_o_id, ol_number, ol_delivery_d, o_carrier_id",
        query: "SELECT ol_w_id, ol_d_id, ol_o_id, ol_number, ol_delivery_d, o_carrier_id
            FROM order_line JOIN orders ON o_d_id = ol_d_id AND o_id = ol_o_id
            WHERE ol_w_id = $1 AND o_w_id = $1
                AND (ol_delivery_d IS NULL) <> (o_carrier_id IS NULL) LIMIT 1",
    },
    Condition {
        name: "3.3.2.8",
        description: "w_ytd is the sum of the payments to the warehouse",
        columns: "w_id, w_ytd, sum(h_amount)",
        query: "SELECT w_id, w_ytd, paid FROM warehouse
            LEFT JOIN (SELECT h_w_id, sum(h_amount) AS paid FROM history GROUP BY h_w_id) AS h
                ON h_w_id = w_id
            WHERE w_ytd IS DISTINCT FROM paid LIMIT 1",
    },
    Condition {
        name: "3.3.2.9",
        description: "d_ytd is the sum of the payments to the district",
        columns: "d_w_id, d_id, d_ytd, sum(h_amount)",
        query: "SELECT d_w_id, d_id, d_ytd, paid FROM district
            LEFT JOIN (SELECT h_w_id, h_d_id, sum(h_amount) AS paid FROM history
                GROUP BY h_w_id, h_d_id) AS h ON h_w_id = d_w_id AND h_d_id = d_id
            WHERE d_ytd IS DISTINCT FROM paid LIMIT 1",
    },
    Condition {
        name: "3.3.2.10",
        description: "c_balance is the customer's delivered amounts less the payments in history",
        columns: "c_w_id, c_d_id, c_id, c_balance, sum(ol_amount), sum(h_amount)",
        query: "SELECT c_w_id, c_d_id, c_id, c_balance, delivered, paid FROM customer
            LEFT JOIN (SELECT o_d_id, o_c_id, sum(ol_amount) AS delivered
                FROM order_line JOIN orders ON o_d_id = ol_d_id AND o_id = ol_o_id
                WHERE ol_w_id = $1 AND o_w_id = $1 AND ol_delivery_d IS NOT NULL
                GROUP BY o_d_id, o_c_id) AS o ON o_d_id = c_d_id AND o_c_id = c_id
            LEFT JOIN (SELECT h_c_d_id, h_c_id, sum(h_amount) AS paid FROM history
                WHERE h_c_w_id = $1 GROUP BY h_c_d_id, h_c_id) AS h
                ON h_c_d_id = c_d_id AND h_c_id = c_id
            WHERE c_w_id = $1 AND c_balance <> coalesce(delivered, 0) - coalesce(paid, 0) LIMIT 1",
    },
    // As specified, this one holds only until the first delivery, so the deliveries are added.
    Condition {
        name: "3.3.2.11",
        description: "a district's orders are new, loaded as delivered, or in c_delivery_cnt",
        columns: "d_w_id, d_id, orders, new orders, sum(c_delivery_cnt)",
        query: "SELECT d_w_id, d_id, entered, pending, deliveries FROM district
            LEFT JOIN (SELECT o_d_id, count(*) AS entered FROM orders
                WHERE o_w_id = $1 GROUP BY o_d_id) AS o ON o_d_id = d_id
            LEFT JOIN (SELECT no_d_id, count(*) AS pending FROM new_order
                WHERE no_w_id = $1 GROUP BY no_d_id) AS n ON no_d_id = d_id
            LEFT JOIN (SELECT c_d_id, sum(c_delivery_cnt) AS deliveries FROM customer
                WHERE c_w_id = $1 GROUP BY c_d_id) AS c ON c_d_id = d_id
            WHERE d_w_id = $1
                AND entered - coalesce(pending, 0) IS DISTINCT FROM deliveries + $2::int8 LIMIT 1",
    },
    Condition {
        name: "3.3.2.12",
        description: "c_balance plus c_ytd_payment is the customer's delivered amounts",
        columns: "c_w_id, c_d_id, c_id, c_balance, c_ytd_payment, sum(ol_amount)",
        query: "SELECT c_w_id, c_d_id, c_id, c_balance, c_ytd_payment, delivered FROM customer
            LEFT JOIN (SELECT o_d_id, o_c_id, sum(ol_amount) AS delivered
                FROM order_line JOIN orders ON o_d_id = ol_d_id AND o_id = ol_o_id
                WHERE ol_w_id = $1 AND o_w_id = $1 AND ol_delivery_d IS NOT NULL
                GROUP BY o_d_id, o_c_id) AS o ON o_d_id = c_d_id AND o_c_id = c_id
            WHERE c_w_id = $1 AND c_balance + c_ytd_payment <> coalesce(delivered, 0) LIMIT 1",
    },
];

/// Checks all conditions, and returns their verdicts in order.
pub(super) async fn check(cluster: Cluster, scale: Scale) -> Result<Vec<Verdict>, Error> {
    let sessions = Session::open_many(cluster, SESSIONS, Isolation::ReadCommitted).await?;
    let next = Arc::new(AtomicUsize::new(0));
    let mut tasks = JoinSet::new();
    for mut session in sessions {
        let next = Arc::clone(&next);
        tasks.spawn(async move {
            let mut verdicts = Vec::new();
            loop {
                let index = next.fetch_add(1, Ordering::Relaxed);
                let Some(condition) = CONDITIONS.get(index) else {
                    return Ok::<_, Error>(verdicts);
                };
                let Condition { name, description, .. } = *condition;
                let violation = session.run(&Search { condition, scale }, || {}).await?;
                verdicts.push((index, Verdict { name, description, violation }));
            }
        });
    }
    let mut verdicts = Vec::new();
    while let Some(ended) = join_next(&mut tasks).await {
        verdicts.extend(ended?);
    }
    verdicts.sort_by_key(|(index, _)| *index);
    Ok(verdicts.into_iter().map(|(_, verdict)| verdict).collect())
}

/// The search for a violation of a condition.
struct Search<'a> {
    condition: &'a Condition,
    scale: Scale,
}

impl Transaction for Search<'_> {
    type Output = Option<String>;

    async fn attempt(&self, client: &mut Client) -> Result<Option<String>, Error> {
        let Condition { columns, query, .. } = *self.condition;
        let delivered = self.scale.delivered_orders();
        let rounds = if query.contains("$1") { self.scale.warehouses } else { 1 };
        for warehouse in 1..=rounds {
            let all: [(&str, Parameter<'_>); 2] = [("$1", &warehouse), ("$2", &delivered)];
            let used: Vec<Parameter<'_>> =
                all.iter().filter(|(name, _)| query.contains(name)).map(|(_, it)| *it).collect();
            if let Some(row) = client.execute(query, &used).await?.rows.first() {
                let values = row.iter().map(|cell| cell.as_deref().unwrap_or("NULL"));
                let pair = |(name, value)| format!("{name} = {value}");
                let pairs: Vec<String> = columns.split(", ").zip(values).map(pair).collect();
                return Ok(Some(pairs.join(", ")));
            }
        }
        Ok(None)
    }
}
