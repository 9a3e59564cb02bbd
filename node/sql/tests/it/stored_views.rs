//! Views whose stored column types differ from those that their queries have now.

use crdb_keys::layout;
use crdb_sql::catalog::TableDesc;
use crdb_value::{SqlType, TypeSpec};

use crate::harness::{Cluster, block_on, put, rows};

/// Stores another type for the only column of each view.
fn declare(cluster: &Cluster, views: &[(&str, SqlType)]) {
    let catalog = cluster.nodes.first().unwrap().runtime.catalog().latest().unwrap();
    for (name, ty) in views {
        let id = catalog.relation_id(catalog.database("defaultdb").unwrap().id, name);
        let mut view = TableDesc::clone(catalog.table_by_id(id.unwrap()).unwrap());
        view.columns.first_mut().unwrap().spec = TypeSpec::plain(*ty);
        put(&cluster.local, layout::descriptor_key(view.id), view.encode());
    }
    // The log of changes does not reach back this far, so the node reads the whole catalog.
    let record = catalog.record.skipping_to(catalog.record.version + 1000, 0);
    put(&cluster.local, layout::catalog_version_key(), record.encode());
    block_on(cluster.heartbeat());
}

#[test]
fn a_using_column_that_was_declared_with_its_left_type_keeps_the_values_of_the_right() {
    let cluster = Cluster::new(1).upgraded();
    let mut session = cluster.session(0);
    block_on(rows(
        &mut session,
        "CREATE TABLE a (price int4, day date); CREATE TABLE b (price numeric, day timestamp);
         INSERT INTO a VALUES (1, '2024-01-01'); INSERT INTO b VALUES (2.5, '2024-01-02 10:30');
         CREATE VIEW prices AS SELECT price FROM a FULL JOIN b USING (price);
         CREATE VIEW nested AS SELECT price FROM prices;
         CREATE VIEW days AS SELECT day FROM a RIGHT JOIN b USING (day);
         CREATE VIEW other AS SELECT price FROM b",
    ));
    let integers = ["prices", "nested", "other"].map(|it| (it, SqlType::Int4));
    declare(&cluster, &[&integers[..], &[("days", SqlType::Date)]].concat());
    for (query, expected) in [
        ("SELECT * FROM prices ORDER BY 1", &["1", "2.5"][..]),
        ("SELECT price * 2 FROM nested WHERE price > 2", &["5.0"]),
        ("SELECT * FROM days", &["2024-01-02 10:30:00"]),
        // Any other view keeps its declared type.
        ("SELECT other.price FROM prices, other LIMIT 1", &["3"]),
    ] {
        assert_eq!(block_on(rows(&mut session, query)), expected, "{query}");
    }
}
