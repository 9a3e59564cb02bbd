//! The lines that show the progress of a decommission in bytes.

use crdb_proto::admin::NodeDeparture;

/// Formats one line for each node that has data left.
pub(super) fn format_progress(rows: &[NodeDeparture]) -> String {
    rows.iter().filter(|row| row.bytes > 0).map(line).collect()
}

fn line(row: &NodeDeparture) -> String {
    // Writes may outgrow the initial size, and an older node does not send it.
    let (left, whole) = (size(row.bytes), size(row.start_bytes.max(row.bytes)));
    let mut text = format!("n{} has {left} of {whole} left to move", row.node_id);
    if row.bytes_per_second > 0 && row.eta_seconds > 0 {
        let time = match row.eta_seconds {
            seconds @ ..120 => format!("{seconds} s"),
            seconds => format!("{} min", seconds.div_ceil(60)),
        };
        text.push_str(&format!(", about {time} at {}/s", size(row.bytes_per_second)));
    }
    text + "\n"
}

fn size(bytes: u64) -> String {
    let units = [("TiB", 40), ("GiB", 30), ("MiB", 20), ("KiB", 10)];
    let Some((unit, shift)) = units.into_iter().find(|(_, shift)| bytes >> shift > 0) else {
        return format!("{bytes} B");
    };
    let tenths = (u128::from(bytes) * 10) >> shift;
    format!("{}.{} {unit}", tenths / 10, tenths % 10)
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;

    #[test]
    fn progress_is_shown_in_bytes_with_a_time_once_there_is_a_rate() {
        let row = |node_id, bytes, start_bytes, bytes_per_second, eta_seconds| NodeDeparture {
            node_id,
            bytes,
            start_bytes,
            bytes_per_second,
            eta_seconds,
            ..NodeDeparture::default()
        };
        let rows = [
            row(1, 900, 0, 0, 0),
            row(2, 96 << 20, 3 << 29, 32 << 20, 3),
            row(3, 5 << 30, 6 << 30, 32 << 20, 160),
            row(4, 0, 1 << 20, 1 << 20, 0),
        ];
        expect![[r"
            n1 has 900 B of 900 B left to move
            n2 has 96.0 MiB of 1.5 GiB left to move, about 3 s at 32.0 MiB/s
            n3 has 5.0 GiB of 6.0 GiB left to move, about 3 min at 32.0 MiB/s
        "]]
        .assert_eq(&format_progress(&rows));
    }
}
