//! Where closed segments really end. A start takes that from the next file's name, which hides the loss of the files between.

use crate::core::Log;
use crate::format::files::FileKind;
use crate::format::index::{OffsetEntry, last_entry};
use crate::format::scan::Scanner;
use corelog_base::Offset;
use corelog_ring::file::{File, OpenMode};
use std::io;
use std::ops::Range;
use std::path::Path;

#[derive(Clone, Copy, Debug)]
pub struct ExpectedEnd {
    base: Offset,
    index_entries: u32,
    next: Offset,
}

impl Log {
    /// Of the closed segments after the compacted part.
    pub fn expected_ends(&self) -> Vec<ExpectedEnd> {
        // A compaction that Apache Kafka did not finish leaves gaps after its checkpoint.
        if self.gaps().unconfirmed_from.is_some() {
            return Vec::new();
        }
        self.expected_ends_between(self.gaps().compacted_before, self.written_offset())
    }

    /// Of the closed segments that end after `from`, and at `to` or before.
    pub fn expected_ends_between(&self, from: Offset, to: Offset) -> Vec<ExpectedEnd> {
        let closed = self.segments.iter().zip(self.segments.iter().skip(1));
        closed
            .filter(|(_, next)| next.base > from.max(self.start) && next.base <= to)
            .map(|(it, next)| ExpectedEnd {
                base: it.base,
                index_entries: it.offset_index.entries::<OffsetEntry>(),
                next: next.base,
            })
            .collect()
    }
}

impl ExpectedEnd {
    /// The offsets between the last batch and the next segment. Only a suspicion, since it trusts the index. Blocking.
    pub fn missing_offsets(self, dir: &Path) -> io::Result<Range<Offset>> {
        let Self { base, index_entries, next } = self;
        let indexed = last_entry::<OffsetEntry>(&FileKind::OffsetIndex.path(dir, base), index_entries, base)?;
        let file = File::open(&FileKind::Log.path(dir, base), OpenMode::Read)?;
        let len = file.len()?;
        let last_from = |position: u64| Scanner::new(file.clone(), position.min(len), len, false).last_offset();
        let last = match last_from(indexed.map_or(0, |it| it.position.into()))? {
            None => last_from(0)?,
            last => last,
        };
        Ok(last.map_or(base, |last| Offset(last.0.saturating_add(1)).max(base))..next)
    }
}
