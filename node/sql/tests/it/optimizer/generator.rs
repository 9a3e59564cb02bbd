//! Random schemas and queries that are valid in PostgreSQL too.
//!
//! Every table and subquery has the four integer columns of [`COLUMNS`], so any can stand for any
//! other. A LIMIT or a window is ordered by all of them, so each query has only one right result.

use rand::rngs::StdRng;
use rand::seq::{IndexedRandom as _, SliceRandom as _};
use rand::{RngExt as _, SeedableRng as _};

const COLUMNS: [&str; 4] = ["id", "a", "b", "c"];
const TABLES: &[&str] = &["t0", "t1", "t2"];
const COMPARISONS: &[&str] = &["=", "=", "<", "<=", ">", ">=", "<>"];
const DIRECTIONS: &[&str] = &["", "", "", "DESC", "NULLS FIRST", "DESC NULLS LAST"];
const PEER_FRAMES: &[&str] = &[
    "",
    "RANGE BETWEEN 1 PRECEDING AND 1 FOLLOWING",
    "GROUPS BETWEEN 1 FOLLOWING AND 2 FOLLOWING",
    "GROUPS 1 PRECEDING EXCLUDE TIES",
];
const ROW_FRAMES: &[&str] = &[
    "ROWS 2 PRECEDING",
    "ROWS BETWEEN 2 PRECEDING AND 1 PRECEDING EXCLUDE GROUP",
    "ROWS BETWEEN CURRENT ROW AND 2 FOLLOWING",
    "ROWS BETWEEN 1 FOLLOWING AND UNBOUNDED FOLLOWING",
];

/// The aliases that an expression may refer to.
type Scope = Vec<String>;

pub(super) struct Generator {
    rng: StdRng,
    aliases: usize,
    /// The names of the WITH queries in scope.
    shared: Vec<String>,
    /// A condition on the keys of the last outer join, for its WHERE clause.
    on_join_keys: Option<String>,
}

impl Generator {
    pub(super) fn new(seed: u64) -> Self {
        Self {
            rng: StdRng::seed_from_u64(seed),
            aliases: 0,
            shared: Vec::new(),
            on_join_keys: None,
        }
    }

    pub(super) fn pick(&mut self, options: &[&'static str]) -> &'static str {
        options.choose(&mut self.rng).unwrap()
    }

    fn one_in(&mut self, count: u32) -> bool {
        self.rng.random_ratio(1, count)
    }

    fn list(
        &mut self,
        most: usize,
        separator: &str,
        mut item: impl FnMut(&mut Self) -> String,
    ) -> String {
        (0..self.rng.random_range(1..=most)).map(|_| item(self)).collect::<Vec<_>>().join(separator)
    }

    fn value(&mut self) -> String {
        if self.one_in(8) {
            "NULL::int".to_owned()
        } else {
            self.rng.random_range(0..6).to_string()
        }
    }

    /// Returns the statements that create and fill the tables, and those that only crdb takes.
    pub(super) fn schema(&mut self) -> (Vec<String>, Vec<String>) {
        let (mut common, mut own) = (Vec::new(), Vec::new());
        for table in TABLES {
            let key = self.pick(&["id", "id", "c, id"]);
            common.push(format!(
                "CREATE TABLE {table} (id int, a int, b int, c int NOT NULL, PRIMARY KEY ({key}))"
            ));
            for id in 0..self.rng.random_range(0..14) {
                let (a, b, c) = (self.value(), self.value(), self.rng.random_range(0..3));
                common.push(format!("INSERT INTO {table} VALUES ({id}, {a}, {b}, {c})"));
            }
            if key != "id" && self.one_in(2) {
                own.push(format!("ALTER TABLE {table} PARTITION BY LIST (c) (PARTITION x VALUES IN (0, 2), PARTITION y VALUES IN (1))"));
            }
            for _ in 0..self.rng.random_range(0..4) {
                let key = self.pick(&[
                    "a",
                    "b",
                    "a DESC",
                    "a, b",
                    "b, a DESC",
                    "c, a",
                    "b, id",
                    "(a + b)",
                ]);
                own.push(format!(
                    "CREATE INDEX ON {table} ({key}) {}",
                    self.pick(&["", "INCLUDE (a, b, c)"])
                ));
            }
            if self.one_in(3) {
                own.push(format!("ANALYZE {table}"));
            }
        }
        (common, own)
    }

    /// Draws a query, and says whether its rows are ordered.
    pub(super) fn query(&mut self) -> (String, bool) {
        (self.aliases, self.shared) = (0, Vec::new());
        let mut with = String::new();
        if self.one_in(8) {
            with = format!(
                "WITH w AS {} ({}) ",
                self.pick(&["", "MATERIALIZED"]),
                self.select(1, &Scope::new())
            );
            self.shared.push("w".to_owned());
        }
        let select = self.select(2, &Scope::new());
        match self.one_in(2) {
            // A LIMIT that is never reached makes the operators stream.
            true => (format!("{with}{select} {}", self.pick(&["", "LIMIT 1000000"])), false),
            false => (format!("{with}{select} {}", self.order_and_limit()), true),
        }
    }

    fn order_and_limit(&mut self) -> String {
        let mut columns = COLUMNS;
        columns.shuffle(&mut self.rng);
        let keys = columns.map(|column| format!("{column} {}", self.pick(DIRECTIONS)));
        format!(
            "ORDER BY {} {}",
            keys.join(", "),
            self.pick(&["", "LIMIT 1", "LIMIT 3", "LIMIT 4 OFFSET 2"])
        )
    }

    fn column(&mut self, scope: &Scope) -> String {
        format!("{}.{}", scope.choose(&mut self.rng).unwrap(), self.pick(&COLUMNS))
    }

    fn select(&mut self, depth: u32, outer: &Scope) -> String {
        if depth > 0 && self.one_in(10) {
            let kind = self.pick(&["UNION ALL", "UNION ALL", "UNION", "INTERSECT", "EXCEPT"]);
            return format!(
                "({}) {kind} ({})",
                self.select(depth - 1, outer),
                self.select(depth - 1, outer)
            );
        }
        let (from, own) = self.from(depth, outer);
        let filter = self.filter(depth, &own, outer);
        let (mut prefix, mut suffix) = ("", String::new());
        let mut items = [(); 4].map(|()| self.column(&own));
        match self.rng.random_range(0..12) {
            0 | 1 => {
                suffix = format!("GROUP BY {}", self.pick(&["1, 2", "1, 2", "2, 1"]));
                (items[2], items[3]) = (self.aggregate(&own), self.aggregate(&own));
                if self.one_in(3) {
                    let left = if self.one_in(2) { items[0].clone() } else { self.aggregate(&own) };
                    suffix +=
                        &format!(" HAVING {left} {} {}", self.pick(COMPARISONS), self.value());
                }
            }
            2 => items = [(); 4].map(|()| self.aggregate(&own)),
            3 => prefix = "DISTINCT",
            4 => {
                items[3] = format!("rank() OVER (PARTITION BY {} ORDER BY {})", items[0], items[1])
            }
            8 => items[3] = format!("row_number() OVER (ORDER BY {})", items[..3].join(", ")),
            9 => items[3] = self.window(&items),
            5..8 => {
                let all = [own.as_slice(), outer].concat();
                (items[2], items[3]) = (self.scalar(0, &all), self.scalar(depth, &all));
            }
            _ => {}
        }
        let items: Vec<_> =
            items.iter().zip(COLUMNS).map(|(e, name)| format!("{e} AS {name}")).collect();
        format!("SELECT {prefix} {} FROM {from} {filter} {suffix}", items.join(", "))
    }

    /// Draws a window function over the other columns, whose equal rows it cannot tell apart.
    fn window(&mut self, [first, second, last, _]: &[String; 4]) -> String {
        let all = format!("{first}, {second}, {last}");
        let partition =
            if self.one_in(2) { format!("PARTITION BY {first}") } else { String::new() };
        let function = self.pick(&["sum", "count", "min"]);
        let (call, order, frame) = match self.rng.random_range(0..4) {
            0 => (self.pick(&["rank()", "dense_rank()"]).to_owned(), last, ""),
            1 => (format!("{}({last}, 2)", self.pick(&["lag", "lead"])), &all, ""),
            2 => (format!("{function}({first})"), last, self.pick(PEER_FRAMES)),
            _ => (format!("{function}({last})"), &all, self.pick(ROW_FRAMES)),
        };
        format!("({call} OVER ({partition} ORDER BY {order} {frame}))::bigint")
    }

    fn aggregate(&mut self, scope: &Scope) -> String {
        match self.pick(&["min", "max", "count", "sum", "*"]) {
            "*" => "count(*)".to_owned(),
            function => format!("{function}({})::bigint", self.column(scope)),
        }
    }

    fn filter(&mut self, depth: u32, own: &Scope, outer: &Scope) -> String {
        let all = [own.as_slice(), outer].concat();
        let mut conditions = Vec::from_iter(self.on_join_keys.take());
        if !outer.is_empty() && !self.one_in(4) {
            let (column, op) = (self.column(own), self.pick(&["=", "=", "=", ">"]));
            conditions.push(format!("{column} {op} {}", self.column(outer)));
            if self.one_in(8) {
                conditions.push(format!("{column} = {}", self.value()));
            }
        }
        (0..self.rng.random_range(0..3)).for_each(|_| conditions.push(self.condition(depth, &all)));
        if conditions.is_empty() {
            String::new()
        } else {
            format!("WHERE {}", conditions.join(" AND "))
        }
    }

    fn from(&mut self, depth: u32, outer: &Scope) -> (String, Scope) {
        let ((mut from, mut own), mut on_join_keys) = (self.source(depth, outer), None);
        for _ in 0..self.rng.random_range(0..=depth + u32::from(outer.is_empty())) {
            let kind = self.pick(&[
                "JOIN",
                "JOIN",
                "JOIN",
                "LEFT JOIN",
                "LEFT JOIN",
                "RIGHT JOIN",
                "FULL JOIN",
            ]);
            let is_lateral = depth > 0 && matches!(kind, "JOIN" | "LEFT JOIN") && self.one_in(6);
            let earlier = [own.as_slice(), outer].concat();
            let (right, aliases) = match is_lateral {
                true if self.one_in(4) => {
                    let lateral = self.derived("LATERAL", 0, &earlier);
                    self.nested_join(lateral, outer)
                }
                true => self.derived("LATERAL", depth - 1, &earlier),
                false if depth > 0 && self.one_in(8) => {
                    let table = self.source(0, outer);
                    self.nested_join(table, outer)
                }
                false => self.source(depth, outer),
            };
            let keys = [self.column(&own), self.column(&aliases)];
            let mut on = keys.join(" = ");
            if kind != "JOIN" && self.one_in(5) {
                on_join_keys = Some(self.outer_join_condition(&keys, &aliases));
            }
            own.extend(aliases);
            match self.rng.random_range(0..8) {
                // PostgreSQL needs an equality for a full join.
                _ if kind == "FULL JOIN" => {}
                0 => on = self.condition(0, &own),
                1 | 2 => on = format!("{on} AND {}", self.condition(depth.min(1), &own)),
                _ => {}
            }
            from = format!("{from} {kind} {right} ON {on}");
        }
        self.on_join_keys = on_join_keys;
        (from, own)
    }

    /// Draws a test for unmatched rows, or for the column that USING would make of the keys.
    fn outer_join_condition(&mut self, [left, right]: &[String; 2], aliases: &Scope) -> String {
        match self.rng.random_range(0..5) {
            0 => format!("{left} IS NULL"),
            1 => format!("{right} IS NULL"),
            2 => format!("{} IS NULL", self.column(aliases)),
            3 => format!("coalesce({left}, {right}) IS NULL"),
            _ => format!("coalesce({left}, {right}) {} {}", self.pick(COMPARISONS), self.value()),
        }
    }

    fn nested_join(&mut self, item: (String, Scope), outer: &Scope) -> (String, Scope) {
        let mut items = [item, self.source(0, outer)];
        items.shuffle(&mut self.rng);
        let [(left, a), (right, b)] = items;
        let kind = self.pick(&["JOIN", "LEFT JOIN"]);
        (
            format!("({left} {kind} {right} ON {} = {})", self.column(&a), self.column(&b)),
            [a, b].concat(),
        )
    }

    fn alias(&mut self) -> String {
        self.aliases += 1;
        format!("x{}", self.aliases)
    }

    fn source(&mut self, depth: u32, outer: &Scope) -> (String, Scope) {
        if depth > 0 && self.one_in(4) {
            return self.derived("", depth - 1, outer);
        }
        let shared = self.shared.first().cloned().filter(|_| self.one_in(3));
        let (table, alias) = (shared.unwrap_or_else(|| self.pick(TABLES).to_owned()), self.alias());
        (format!("{table} {alias}"), vec![alias])
    }

    fn derived(&mut self, keyword: &str, depth: u32, outer: &Scope) -> (String, Scope) {
        let (select, alias) = (self.select(depth, outer), self.alias());
        let order = if self.one_in(4) { self.order_and_limit() } else { String::new() };
        (format!("{keyword} ({select} {order}) {alias}"), vec![alias])
    }

    /// Returns the FROM and WHERE clauses of a subquery, and its aliases.
    fn subquery(&mut self, depth: u32, outer: &Scope) -> (String, Scope) {
        let (from, own) = self.from(depth - 1, outer);
        (format!("FROM {from} {}", self.filter(depth - 1, &own, outer)), own)
    }

    fn scalar(&mut self, depth: u32, scope: &Scope) -> String {
        let column = self.column(scope);
        match self.rng.random_range(0..8) {
            0 => format!("coalesce({column}, {})", self.value()),
            1 => format!("({column} + {})", self.column(scope)),
            2 => format!("CASE WHEN {} THEN {column} ELSE 1 END", self.condition(depth, scope)),
            3 | 4 if depth > 0 => {
                let (rest, own) = self.subquery(depth, scope);
                format!("(SELECT {} {rest})", self.aggregate(&own))
            }
            5 if depth > 0 => {
                let (rest, own) = self.subquery(depth, scope);
                format!(
                    "(SELECT {} {rest} ORDER BY 1 {} LIMIT 1)",
                    self.column(&own),
                    self.pick(DIRECTIONS)
                )
            }
            _ => column,
        }
    }

    fn condition(&mut self, depth: u32, scope: &Scope) -> String {
        let (column, op, not) =
            (self.column(scope), self.pick(COMPARISONS), self.pick(&["", "NOT"]));
        match self.rng.random_range(0..18) {
            0 => {
                let common = self.condition(0, scope);
                format!(
                    "({common} AND {} OR {common} AND {})",
                    self.condition(0, scope),
                    self.condition(0, scope)
                )
            }
            1 | 2 => {
                format!("{not} ({} OR {})", self.condition(depth, scope), self.condition(0, scope))
            }
            // It is volatile, but as true as its first part.
            3 if self.one_in(3) => format!("({column} {op} 2 OR clock_timestamp() < '1900-01-01')"),
            3 => format!("{column} IS {not} NULL"),
            4 => format!("{column} {not} IN ({})", self.list(3, ", ", Self::value)),
            5 => format!(
                "({column}, {}) {op} ({}, {})",
                self.column(scope),
                self.value(),
                self.value()
            ),
            12 => {
                let (value, next) = (self.value(), self.condition(0, scope));
                format!(
                    "({column} {op} {value} OR {column} = {value} AND {next} OR {column} IS NULL)"
                )
            }
            13 => {
                let (first, second) = (self.condition(depth, scope), self.condition(0, scope));
                match self.pick(&["", "= true", "= false", "IS TRUE", "IS NOT TRUE", "CASE"]) {
                    "CASE" => {
                        format!(
                            "{not} CASE WHEN {} > 2 THEN {first} ELSE {second} END",
                            self.value()
                        )
                    }
                    test => format!("{not} (({first} AND {second}) {test})"),
                }
            }
            14 => format!("{not} {column} = ANY (ARRAY[{}, {}])", self.column(scope), self.value()),
            15 => {
                let branch = |this: &mut Self| {
                    let test = format!("{column} {} {}", this.pick(COMPARISONS), this.value());
                    match this.one_in(3) {
                        true => format!("{test} AND {} = {}", this.column(scope), this.value()),
                        false => test,
                    }
                };
                format!("({} OR {})", self.list(2, " OR ", branch), self.list(2, " OR ", branch))
            }
            6 | 7 => format!("{column} {op} {}", self.scalar(depth, scope)),
            8 | 9 if depth > 0 => {
                format!("{not} EXISTS (SELECT 1 {})", self.subquery(depth, scope).0)
            }
            10 | 11 if depth > 0 => {
                let visible = if self.one_in(2) { Scope::new() } else { scope.clone() };
                let (rest, own) = self.subquery(depth, &visible);
                let test = self.pick(&["IN", "IN", "NOT IN", "> ALL", "<= ANY"]);
                format!("{column} {test} (SELECT {} {rest})", self.column(&own))
            }
            _ => format!("{column} {op} {}", self.value()),
        }
    }
}
