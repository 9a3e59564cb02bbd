//! The parsing of zone targets, and the `--target` filter.

use crdb_api::zones::ZoneTarget;
use crdb_shell::names::Zone;

use crate::output::ListFlags;

/// The flags that select zones and the output format.
#[derive(Debug, Clone, Default, clap::Args)]
pub(crate) struct Selection {
    /// Show only this object and the objects in it, such as "DATABASE shop"
    #[arg(long, value_parser = target)]
    pub(super) target: Option<ZoneTarget>,
    #[command(flatten)]
    pub(super) listing: ListFlags,
}

impl Selection {
    pub(super) fn includes(&self, name: &str) -> bool {
        let within = self.target.as_ref();
        within.is_none_or(|within| target(name).is_ok_and(|other| within.contains(&other)))
    }
}

/// Parses an object in its SQL form, or in the short form of `crdb zone`. Rows that await garbage
/// collection count as part of their former object.
pub(super) fn target(text: &str) -> Result<ZoneTarget, String> {
    let text = crdb_zone_proto::object_name(text);
    text.parse().or_else(|error| text.parse::<Zone>().map_err(|_| error)?.sql().parse())
}
