//! Generates `docs/reference/cluster-settings.md`.

use crdb_testkit::reference::{Manual, code_list, notice, prose, table};

use crate::definition::Definition;
use crate::kind::Kind;
use crate::registry::all;
use crate::units::{format_bytes, format_duration};

const INTRODUCTION: &str = "\
A setting applies to all nodes, without a restart. Changing one needs the \
[system privilege](users.md#system-privileges) MODIFYCLUSTERSETTING.
On Kubernetes, [declare it](../operate/operator-changes.md#cluster-settings) in the cluster's spec.

```sql
SET CLUSTER SETTING kv.snapshot_rebalance.max_rate = '64 MiB';
SHOW CLUSTER SETTING kv.snapshot_rebalance.max_rate;
RESET CLUSTER SETTING kv.snapshot_rebalance.max_rate;
```
";

const INTERNAL: &str = "
## Internal settings

Only `SHOW ALL CLUSTER SETTINGS` lists these. They are not meant to be changed.
";

fn values(kind: Kind) -> String {
    match kind {
        Kind::Bool => "boolean".to_owned(),
        Kind::Int { min, max } => format!("integer, {min} to {max}"),
        Kind::Float => "number, at least 0".to_owned(),
        Kind::Duration { min } if min.is_zero() => "duration".to_owned(),
        Kind::Duration { min } => format!("duration, at least {}", format_duration(min)),
        Kind::DurationUpTo { max } => format!("duration, at most {}", format_duration(max)),
        Kind::Window => "duration, or -1".to_owned(),
        Kind::ByteSize { min: 0, max: u64::MAX } => "size".to_owned(),
        Kind::ByteSize { min, max } => {
            format!("size, {} to {}", format_bytes(min), format_bytes(max))
        }
        Kind::Enum(words) => code_list(words),
        Kind::Version | Kind::OptionalVersion => "[version](../operate/upgrades.md)".to_owned(),
        Kind::Networks { max } => format!("up to {max} networks"),
        Kind::Names => "names of settings".to_owned(),
        Kind::Rules => "[rules](../operate/security.md#host-based-rules)".to_owned(),
    }
}

fn row(setting: &Definition) -> [String; 4] {
    let default = match setting.default {
        // The registry has the version of stores that recorded none.
        _ if setting.kind == Kind::Version => "the newest at initialization".to_owned(),
        "" => "empty".to_owned(),
        text => format!("`{text}`"),
    };
    let mut meaning = prose(setting.description);
    if setting.requires_admin() {
        meaning.push_str("; only an admin may change it");
    }
    if let Some(alias) = setting.alias {
        meaning.push_str(&format!("; also named `{alias}`"));
    }
    [format!("`{}`", setting.name), default, values(setting.kind), meaning]
}

fn settings(public: bool) -> String {
    let rows: Vec<_> = all().iter().filter(|setting| setting.public == public).map(row).collect();
    table(["setting", "default", "values", "meaning"], &rows)
}

#[test]
fn the_settings_reference_is_current() {
    let (notice, public, internal) = (notice(file!()), settings(true), settings(false));
    let page =
        format!("# Cluster settings\n\n{notice}\n{INTRODUCTION}{public}{INTERNAL}{internal}");
    Manual::find(env!("CARGO_MANIFEST_DIR")).assert_page("cluster-settings.md", &page);
}
