//! How long the disk of the metadata log takes to sync. Every change of metadata waits for that.

use super::{Report, look};
use corelog_config::Config;
use corelog_ring::file::{File, OpenMode};
use corelog_ring::{clock, fs, process, runtime};
use std::io;
use std::path::Path;
use std::sync::mpsc;
use std::time::Duration;

const WHAT: &str = "time to sync";
const SYNCS: usize = 20;
const BLOCK_BYTES: usize = 4096;
/// No further sync starts after this time.
const TIME_MAX: Duration = Duration::from_secs(2);
const HUNG_AFTER: Duration = Duration::from_secs(15);
/// An idle hard disk meets this.
const MEDIAN_MAX: Duration = Duration::from_millis(25);
/// Half the default `controller.quorum.election.timeout.ms`: a vote must be synced within that.
const SLOWEST_MAX: Duration = Duration::from_millis(500);

/// Measures with a small temporary file, and adds the finding.
pub fn examine_metadata_disk(report: &mut Report, config: &Config) {
    let area = format!("metadata log in {}", config.metadata_log_dir.display());
    let path = look::there(&config.metadata_log_dir).join(format!(".corelog-sync-test-{}", process::id()));
    let ((sender, outcome), file) = (mpsc::channel(), path.clone());
    drop(runtime::blocking(move || drop(sender.send(measure(&file)))));
    let Ok(measured) = outcome.recv_timeout(HUNG_AFTER) else {
        return report.broken(&area, WHAT, &format!("the disk has not responded for {HUNG_AFTER:?}"), "a working disk");
    };
    match measured {
        Ok(times) => judge(report, &area, times),
        Err(error) => report.note(&area, WHAT, &format!("not measured: cannot write {}: {error}", path.display()), ""),
    }
}

fn measure(path: &Path) -> io::Result<Vec<Duration>> {
    let file = File::open(path, OpenMode::CreateNew)?;
    // At once, so that an interrupted run leaves nothing behind.
    fs::remove_file(path)?;
    let mut times = Vec::new();
    while times.len() < SYNCS && times.iter().sum::<Duration>() < TIME_MAX {
        let began = clock::mono();
        file.write_at(&[0x5a; BLOCK_BYTES], (times.len() * BLOCK_BYTES) as u64)?;
        file.sync_data()?;
        times.push(clock::mono().since(began));
    }
    Ok(times)
}

fn judge(report: &mut Report, area: &str, mut times: Vec<Duration>) {
    times.sort();
    let (Some(&median), Some(&slowest)) = (times.get(times.len() / 2), times.last()) else { return };
    let now = format!("median {median:.1?}, slowest of {} {slowest:.1?}", times.len());
    let wanted = format!("median up to {MEDIAN_MAX:?}, slowest up to {SLOWEST_MAX:?}");
    let fix = "topic changes and leader elections wait for these syncs: put metadata.log.dir on an SSD of its own";
    report.compare(area, WHAT, &now, &wanted, median <= MEDIAN_MAX && slowest <= SLOWEST_MAX, fix);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slow_median_or_one_long_stall_deviates() {
        for (ms, exit_code) in [([500, 1, 25], 0), ([26, 1, 26], 1), ([1, 501, 1], 1)] {
            let mut report = Report::default();
            judge(&mut report, "disk", ms.map(Duration::from_millis).into());
            assert_eq!(report.exit_code(), exit_code, "{ms:?}");
        }
    }
}
