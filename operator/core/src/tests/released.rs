//! The manifests of the last release stay valid and keep their revisions. A changed revision would
//! make every pod of such a cluster outdated when the operator is upgraded.

use std::fmt::Write as _;
use std::path::Path;

use crdb_api::CrdbCluster;
use crdb_api::v1alpha1::Release;

use crate::build::revision;
use crate::observed::NodeSecurity;
use crate::validate::validate;

#[test]
fn released_manifests_keep_their_revisions() {
    let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../compat/operator");
    let entries = std::fs::read_dir(dir.join("manifests")).unwrap();
    let mut paths: Vec<_> = entries.map(|entry| entry.unwrap().path()).collect();
    paths.sort();
    let mut found = String::new();
    for path in paths {
        let text = std::fs::read_to_string(&path).unwrap();
        let mut cluster: CrdbCluster = serde_yaml::from_str(&text).unwrap();
        cluster.metadata.uid = Some("uid".to_owned());
        let (name, desired) = (path.file_name().unwrap().display(), validate(&cluster).unwrap());
        for pool in &desired.spec.pools {
            let revision =
                revision(&desired, pool, NodeSecurity::default(), &Release::of(&desired.spec));
            writeln!(found, "{name} {} {revision}", pool.name).unwrap();
        }
    }
    assert_eq!(found, std::fs::read_to_string(dir.join("revisions.txt")).unwrap());
}
