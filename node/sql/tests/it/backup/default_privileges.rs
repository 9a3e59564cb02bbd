//! Default privileges that change while a restore runs.

use std::time::Duration;

use super::export_fixture::sql;
use crate::backup_schedules::settle;
use crate::harness::Cluster;

#[test]
fn a_restored_table_gets_the_default_privileges_at_its_publication() {
    for (option, held) in [("", "f t"), (", grants", "t f")] {
        let cluster = Cluster::new(1).upgraded();
        let collection = format!("'memory://late-defaults-{}'", option.len());
        sql(&cluster, "CREATE USER bob; ALTER DEFAULT PRIVILEGES GRANT SELECT ON TABLES TO bob");
        sql(&cluster, "CREATE TABLE t (k INT PRIMARY KEY)");
        sql(&cluster, &format!("BACKUP INTO {collection}"));
        let options = format!("new_table_name = 'u', detached{option}");
        let restore = format!("RESTORE TABLE t FROM LATEST IN {collection} WITH {options}");
        let job = sql(&cluster, &restore).concat();
        sql(&cluster, &format!("PAUSE JOB {job}"));
        settle(&cluster, Duration::from_secs(360));
        sql(&cluster, "ALTER DEFAULT PRIVILEGES REVOKE SELECT ON TABLES FROM bob");
        sql(&cluster, "ALTER DEFAULT PRIVILEGES GRANT INSERT ON TABLES TO bob");
        sql(&cluster, &format!("RESUME JOB {job}"));
        settle(&cluster, Duration::from_secs(360));
        let query = "SELECT has_table_privilege('bob', 'u', 'SELECT'),
            has_table_privilege('bob', 'u', 'INSERT')";
        assert_eq!(sql(&cluster, query), [held]);
    }
}
