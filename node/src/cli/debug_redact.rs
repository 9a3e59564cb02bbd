//! The removal of row data and secrets from the responses that `crdb debug zip` stores.
//!
//! Text is kept only as far as it is known to be safe, and is cut at the first thing that may be a
//! value. Names of objects and users stay.

use crdb_proto::admin::{Job, RangeReport, Setting};
use crdb_proto::kv::RangeDescriptor;
use crdb_settings::Kind;

const REDACTED: &str = "<redacted>";

/// Removes the values in the bounds of a range.
pub(super) fn range(range: RangeReport) -> RangeReport {
    let descriptor = range.descriptor.map(|descriptor| RangeDescriptor {
        range_id: descriptor.range_id,
        replicas: descriptor.replicas,
        generation: descriptor.generation,
        next_replica_id: descriptor.next_replica_id,
        sticky_until: descriptor.sticky_until,
        end_generation: descriptor.end_generation,
        ..RangeDescriptor::default()
    });
    RangeReport {
        descriptor,
        start_key: key(&range.start_key),
        end_key: key(&range.end_key),
        ..range
    }
}

/// Keeps the section of a pretty-printed key, and the ids of its table and index.
fn key(pretty: &str) -> String {
    let (mut kept, mut ids_left) = (String::new(), None);
    for part in pretty.split('/').skip(1) {
        ids_left = match (ids_left, part) {
            (None, "Min" | "Max" | "Meta2" | "System" | "NodeLiveness") => None,
            (None, "Table") => Some(2),
            (Some(left @ 1..), id) if id.parse::<u64>().is_ok() => Some(left - 1),
            _ => return format!("{kept}/{REDACTED}"),
        };
        kept = format!("{kept}/{part}");
    }
    kept
}

/// Removes the constants in a job's statement, and its error, which may quote a row.
pub(super) fn job(job: Job) -> Job {
    // The rest of these describes other sessions, or is an error.
    let open_ended = ["waiting for", "retrying after an error"];
    let running_status = match open_ended.iter().find(|it| job.running_status.starts_with(**it)) {
        Some(start) => format!("{start} {REDACTED}"),
        None => leading_words(&job.running_status),
    };
    Job {
        job_id: job.job_id,
        job_type: job.job_type,
        description: leading_words(&job.description),
        user: job.user,
        status: job.status,
        running_status,
        created_at_nanos: job.created_at_nanos,
        updated_at_nanos: job.updated_at_nanos,
        finished_at_nanos: job.finished_at_nanos,
        fraction_completed: job.fraction_completed,
        error: if job.error.is_empty() { job.error } else { REDACTED.to_owned() },
        coordinator_id: job.coordinator_id,
        // Its notices name partitions.
        backup: job
            .backup
            .map(|info| crdb_proto::admin::BackupInfo { notices: Vec::new(), ..info }),
    }
}

/// Keeps the keywords and unquoted names that `text` begins with.
pub(super) fn leading_words(text: &str) -> String {
    let is_name = |word: &&str| {
        word.starts_with(|first: char| first.is_alphabetic() || first == '_')
            && word.chars().all(|it| it.is_alphanumeric() || matches!(it, '_' | '.' | '@'))
    };
    let mut words: Vec<&str> = text.split_whitespace().take_while(is_name).collect();
    if words.len() < text.split_whitespace().count() {
        words.push(REDACTED);
    }
    words.join(" ")
}

/// Removes a value that describes who may connect, or whose setting this binary does not know.
pub(super) fn setting(setting: Setting) -> Setting {
    let is_plain = crdb_settings::find(&setting.name)
        .is_some_and(|known| !matches!(known.kind, Kind::Rules | Kind::Networks { .. }));
    let is_kept = is_plain || setting.value == setting.default_value;
    let value = if is_kept { setting.value } else { REDACTED.to_owned() };
    Setting { value, description: String::new(), ..setting }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_keeps_only_its_table_and_index() {
        for kept in ["/Min", "/Max", "/Meta2", "/System/NodeLiveness", "/Table/104", "/Table/104/1"]
        {
            assert_eq!(key(kept), kept);
        }
        for (pretty, redacted) in [
            ("/Table/104/1/42/0", "/Table/104/1/<redacted>"),
            ("/Table/104/1/\"a/Table/7\"", "/Table/104/1/<redacted>"),
            ("/Meta2/Table/104/2/\"ann\"", "/Meta2/Table/104/2/<redacted>"),
            ("/System/catalog/name/1/\"t\"", "/System/<redacted>"),
            ("/Table/\\xffann", "/Table/<redacted>"),
        ] {
            assert_eq!(key(pretty), redacted);
        }
    }

    #[test]
    fn text_is_cut_at_the_first_possible_value() {
        let statement = "ALTER TABLE shop.t ADD c INT DEFAULT";
        assert_eq!(leading_words(statement), statement);
        for value in
            ["7", "-7", ".7", "'ann x'", "e'ann'", "$$ann$$", "f(7)", "/* ann */", "-- ann"]
        {
            let cut = leading_words(&format!("{statement} {value} NOT NULL"));
            assert_eq!(cut, format!("{statement} <redacted>"));
        }
        let (running_status, error) = ("waiting for ann".to_owned(), "ann".to_owned());
        let redacted = job(Job { running_status, error, ..Job::default() });
        assert!(!format!("{redacted:?}").contains("ann"), "{redacted:?}");
    }

    #[test]
    fn rules_and_unknown_settings_lose_their_values() {
        let value = |name: &str| {
            setting(Setting { name: name.to_owned(), value: "x".to_owned(), ..Setting::default() })
                .value
        };
        assert_eq!(value("server.time_until_store_dead"), "x");
        assert_eq!(value("server.host_based_authentication.configuration"), REDACTED);
        assert_eq!(value("a.setting.of.a.later.version"), REDACTED);
    }
}
