//! Reading: which bytes of which file answer a fetch. The bytes themselves go from the file to the socket.

use crate::core::Log;
use crate::error::ReadError;
use crate::format::files::FileKind;
use crate::format::index::{OffsetEntry, floor_in_file, last_in_file};
use crate::reading::hints::IndexPage;
use crate::reading::range::FileRange;
use crate::reading::walk::{BatchPlace, Walk, place_of};
use crate::recovery::mend::Suspects;
use crate::removal::deleted::open_even_if_deleted;
use crate::segment::Segment;
use corelog_base::Offset;
use corelog_record::header::HEADER_LEN;
use corelog_ring::file::{File, OpenMode};
use corelog_ring::runtime::Disk;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// A read looks for its last whole batch only while the batches are at least this fraction of it. Reading more headers would
/// cost more than sending a small partial batch.
const WALKED_BATCHES_MAX: u32 = 8;

/// What answers a fetch.
#[derive(Clone, Debug)]
pub struct ReadPlan {
    /// The bytes; `None` when there is nothing to read yet.
    pub range: Option<FileRange>,
    /// The first offset of the batch the range begins with, if it was looked at; else what was asked for.
    pub first_offset: Offset,
    /// The base offset of the segment the range is in.
    pub segment: Offset,
    /// The range ends at a batch boundary, where the batch with this offset will begin.
    pub next_offset: Option<Offset>,
    /// The offset index that was looked into for it.
    index: Option<IndexPage>,
    /// The first batch that did not fit, where the reader probably continues.
    next_batch: Option<BatchPlace>,
    /// Offset and position behind the first batch, if no second one is likely to fit.
    after_first: Option<(Offset, u32)>,
}

/// The answer to [`Log::read`].
#[derive(Debug)]
pub enum Read {
    /// No file had to be looked into.
    Ready(ReadPlan),
    /// An index or a header has to be read first.
    Lookup(ReadLookup),
}

/// One segment as a look-up needs it.
#[derive(Clone, Debug)]
pub(crate) struct SegmentView {
    pub base: Offset,
    /// No intact batch reaches this offset.
    end: Offset,
    file: Option<File>,
    /// Bytes that may be read.
    pub size: u32,
    entries_on_disk: u32,
    index: Option<IndexPage>,
    dir: Arc<Path>,
    suspects: Suspects,
}

impl SegmentView {
    pub(crate) fn of(segment: &Segment, dir: &Arc<Path>, suspects: &Suspects) -> Self {
        Self {
            base: segment.base,
            end: segment.written.next,
            file: segment.file.clone(),
            size: segment.written.size,
            entries_on_disk: segment.offset_index.entries_on_disk(),
            index: None,
            dir: dir.clone(),
            suspects: suspects.clone(),
        }
    }

    /// The path of one of the segment's other files.
    pub(crate) fn path_of(&self, kind: FileKind) -> PathBuf {
        kind.path(&self.dir, self.base)
    }

    /// The segment's file, opened if it is not.
    pub(crate) async fn file(&mut self) -> io::Result<File> {
        if let Some(file) = &self.file {
            return Ok(file.clone());
        }
        let (path, size) = (self.path_of(FileKind::Log), self.size.into());
        let disk = Disk::of(&path);
        let open = move || open_even_if_deleted(&path, OpenMode::ReadWrite).inspect(|file| file.expect_len(size));
        let file = disk.run_lookup(open).await?;
        self.file = Some(file.clone());
        Ok(file)
    }

    /// Takes the length of a file that was cut while the log was open. True if it was.
    async fn shrink_to_file(&mut self) -> io::Result<bool> {
        if self.size == 0 || !self.file().await?.has_failed_a_read() {
            return Ok(false);
        }
        let (file, known) = (self.file().await?, self.size);
        self.size = file.disk().run_lookup(move || file.len()).await?.min(known.into()) as u32;
        Ok(self.size < known)
    }

    /// Where to begin searching for `offset`: `tail` is what the index's part in memory says.
    pub(crate) async fn floor(&mut self, offset: Offset, tail: Option<OffsetEntry>) -> io::Result<u32> {
        if let Some(entry) = tail {
            return Ok(entry.position);
        }
        if self.entries_on_disk == 0 {
            return Ok(0);
        }
        let mut index = match self.index.take() {
            Some(index) => index,
            None => {
                let Some(file) = self.open_index(FileKind::OffsetIndex).await? else { return Ok(0) };
                IndexPage { file, page: None }
            }
        };
        let (file, page) = (&index.file, &mut index.page);
        let floor = floor_in_file::<OffsetEntry>(file, self.entries_on_disk, offset, self.base, page).await?;
        // Where all entries are behind the offset the first has to be a true one.
        let entry = match floor {
            Some(entry) => Some(entry),
            None => last_in_file::<OffsetEntry>(file, 1, self.base).await?,
        };
        self.index = Some(index);
        let is_true = match entry {
            Some(entry) => self.meets_a_batch(entry).await?,
            None => false,
        };
        if !is_true {
            self.distrust(FileKind::OffsetIndex);
        }
        // The walk from the beginning finds the batch.
        Ok(floor.filter(|_| is_true).map_or(0, |entry| entry.position))
    }

    /// `None` if the file is gone. It is then rebuilt.
    pub(crate) async fn open_index(&self, kind: FileKind) -> io::Result<Option<File>> {
        let path = self.path_of(kind);
        match Disk::of(&path).run_lookup(move || open_even_if_deleted(&path, OpenMode::Read)).await {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                self.suspects.add(self.base);
                Ok(None)
            }
            opened => opened.map(Some),
        }
    }

    /// Whether the entry points at a batch that is not after its offset.
    async fn meets_a_batch(&mut self, entry: OffsetEntry) -> io::Result<bool> {
        if entry.position >= self.size {
            return Ok(false);
        }
        let head = self.file().await?.read(u64::from(entry.position), HEADER_LEN).await?;
        let place = place_of(&head, entry.position).filter(|place| place.base <= place.last);
        Ok(place.is_some_and(|place| place.base >= self.base && place.last <= entry.offset))
    }

    /// Notes, and tells once, that an index does not agree with its segment: it will be written anew.
    pub(crate) fn distrust(&self, kind: FileKind) {
        if self.suspects.add(self.base) {
            let path = self.path_of(kind);
            tracing::warn!(
                file = %path.display(),
                "the index does not match its segment; reads scan the segment until the index is rebuilt"
            );
        }
    }

    /// A batch with too high an offset must not pass for one that is not committed yet: readers would wait for ever.
    fn check_end(&self, batch: BatchPlace) -> io::Result<()> {
        if batch.last < self.end {
            return Ok(());
        }
        let why = format!("the batch at position {} of segment {} has too high an offset", batch.position, self.base);
        Err(io::Error::new(io::ErrorKind::InvalidData, why))
    }

    /// The first batch at or after `position` whose last offset is not before `offset`.
    pub(crate) async fn walk_to(&mut self, position: u32, offset: Offset) -> io::Result<Option<BatchPlace>> {
        let file = self.file().await?;
        let mut walk = Walk::new(file, position, self.size);
        // A batch that ends before it begins is damaged. Its records must not be skipped like a gap of compaction.
        let mut damaged_at = None;
        let found = loop {
            match walk.next().await? {
                Some(place) if place.last < offset => damaged_at = (place.last < place.base).then_some(place.position),
                found => break found,
            }
        };
        match damaged_at.filter(|_| found.is_none_or(|place| place.base > offset)) {
            Some(position) => {
                let why = format!("the batch at position {position} of a segment has a negative last offset delta");
                Err(io::Error::new(io::ErrorKind::InvalidData, why))
            }
            None => Ok(found),
        }
    }
}

impl Log {
    /// [`Self::read`] and [`Self::remember`] for a reader near the end of the log: all from `from` to `upto`. `None` where
    /// that is more than `max_bytes`, or a file has to be looked into.
    pub fn read_recent(&mut self, from: Offset, max_bytes: u32, upto: Offset) -> Option<FileRange> {
        let active = self.active();
        if from < active.base.max(self.start) || from >= upto || self.is_offline() {
            return None;
        }
        let file = active.file.as_ref().filter(|file| !file.has_failed_a_read())?;
        let position = self.hints.position(active.base, from)?;
        let (end, next) = self.limit_in(active, self.segments.len() - 1, upto)?;
        let len = end.checked_sub(position).filter(|len| (1..=max_bytes).contains(len))?;
        let range = FileRange::new(file.clone(), u64::from(position), len);
        self.hints.note(active.base, next, end);
        self.used = true;
        Some(range)
    }

    /// Plans to read from the batch that holds `from`, up to but not including `upto` (a batch boundary below or at
    /// the written end: high watermark, last stable offset or written offset). At most `max_bytes`, which may end
    /// inside a batch; with `at_least_one` the first batch is whole, however large.
    ///
    /// # Errors
    /// `OutOfRange` when `from` is before the local log start or after `upto`.
    pub fn read(&self, from: Offset, max_bytes: u32, upto: Offset, at_least_one: bool) -> Result<Read, ReadError> {
        if self.is_offline() {
            return Err(ReadError::Offline);
        }
        let upto = upto.min(self.written_offset());
        let start = self.local_start_offset();
        if from < start || from > self.written_offset() {
            return Err(ReadError::OutOfRange { offset: from, start, end: self.written_offset() });
        }
        if from >= upto || (max_bytes == 0 && !at_least_one) {
            return Ok(Read::Ready(ReadPlan::empty(from)));
        }
        let index = self.segment_index(from);
        let Some(segment) = self.segments.get(index) else { return Ok(Read::Ready(ReadPlan::empty(from))) };
        let position = self.hints.position(segment.base, from);
        let limit = self.limit_in(segment, index, upto);
        if let (Some(position), Some((limit, next)), Some(file)) = (position, limit, &segment.file) {
            let available = limit.saturating_sub(position);
            if available > 0 && available <= max_bytes && !file.has_failed_a_read() {
                let range = FileRange::new(file.clone(), u64::from(position), available);
                let mut plan = ReadPlan::empty(from);
                (plan.range, plan.segment, plan.next_offset) = (Some(range), segment.base, Some(next));
                return Ok(Read::Ready(plan));
            }
        }
        let floor = |target: Offset| segment.offset_index.floor_in_tail::<OffsetEntry>(target, segment.base);
        Ok(Read::Lookup(ReadLookup {
            segments: self.views_from(index),
            from,
            upto,
            max_bytes,
            at_least_one,
            first: self.hints.batch(segment.base, from),
            position,
            limit,
            from_tail: floor(from),
            upto_tail: floor(upto),
            skips_torn_end: false,
        }))
    }

    /// True where `plan` ends with its segment at the latest, and the reader may see records in a later one, before `upto`.
    pub fn continues_after(&self, plan: &ReadPlan, upto: Offset) -> bool {
        !plan.is_empty() && self.segment_index(plan.segment) < self.segment_index(upto)
    }

    /// What a look-up needs of the segments from the one at `index` on.
    fn views_from(&self, index: usize) -> Vec<SegmentView> {
        // All batches of later segments are beyond the offset, so the first of them that has any ends the look-up.
        let empty = self.segments.range(index + 1..).take_while(|segment| segment.written.size == 0).count();
        let needed = self.segments.range(index..).take(empty + 2);
        let mut views: Vec<_> = needed.map(|s| SegmentView::of(s, &self.dir, &self.suspects)).collect();
        if let Some(first) = views.first_mut() {
            first.index = self.hints.index_of(first.base);
        }
        views
    }

    /// Takes note of where a plan ended, so that the next read from there finds its place without looking, and keeps
    /// the file open: the active segment's and that of one closed segment per log.
    pub fn remember(&mut self, plan: &ReadPlan) {
        let Some(range) = &plan.range else { return };
        self.used = true;
        let index = self.segment_index(plan.segment);
        let last = self.segments.len() - 1;
        let Some(segment) = self.segments.get_mut(index).filter(|s| s.base == plan.segment) else { return };
        if segment.file.is_none() {
            segment.file = Some(range.file.clone());
            if index != last {
                let before = self.hints.replace_reading(plan.segment);
                let before = before.filter(|b| *b != plan.segment && *b != self.active().base);
                if let Some(old) = before.and_then(|b| self.segments.iter_mut().find(|s| s.base == b)) {
                    old.file = None;
                }
            }
        }
        if let Some(index) = &plan.index {
            self.hints.keep_index(plan.segment, index.clone());
        }
        if let (Some(next), Ok(end)) = (plan.next_offset, u32::try_from(range.position + u64::from(range.len))) {
            self.hints.note(plan.segment, next, end);
        } else if let Some(batch) = plan.next_batch {
            self.hints.note_batch(plan.segment, batch);
        } else if let Some((next, position)) = plan.after_first {
            self.hints.note(plan.segment, next, position);
        }
    }

    /// Where reading in `segment` ends for `upto`, with the offset that stands there, if that is known.
    fn limit_in(&self, segment: &Segment, index: usize, upto: Offset) -> Option<(u32, Offset)> {
        if upto >= segment.written.next || index + 1 < self.segments.len() && upto >= self.segments[index + 1].base {
            return Some((segment.written.size, segment.written.next));
        }
        self.hints.position(segment.base, upto).map(|position| (position, upto))
    }
}

impl ReadPlan {
    fn empty(at: Offset) -> Self {
        Self {
            range: None,
            first_offset: at,
            segment: at,
            next_offset: None,
            index: None,
            next_batch: None,
            after_first: None,
        }
    }

    /// Bytes in the plan.
    pub fn len(&self) -> u32 {
        self.range.as_ref().map_or(0, |r| r.len)
    }

    /// True when there is nothing to read.
    pub fn is_empty(&self) -> bool {
        self.range.is_none()
    }
}

/// A read that has to look into an index or a segment first. Borrows nothing of the log.
#[derive(Debug)]
pub struct ReadLookup {
    /// The segment that should hold the offset, and those after it.
    segments: Vec<SegmentView>,
    from: Offset,
    upto: Offset,
    max_bytes: u32,
    at_least_one: bool,
    /// The batch that begins with `from`, if an earlier read stopped at it.
    first: Option<BatchPlace>,
    position: Option<u32>,
    limit: Option<(u32, Offset)>,
    from_tail: Option<OffsetEntry>,
    upto_tail: Option<OffsetEntry>,
    skips_torn_end: bool,
}

impl ReadLookup {
    /// With `skips`, a closed segment that ends inside a batch is left for the next one, as in Apache Kafka.
    pub fn skipping_torn_end(self, skips: bool) -> Self {
        Self { skips_torn_end: skips, ..self }
    }

    /// Finds the range.
    pub async fn run(mut self) -> Result<ReadPlan, ReadError> {
        let segments = std::mem::take(&mut self.segments);
        let skippable = if self.skips_torn_end { segments.len().saturating_sub(1) } else { 0 };
        for (i, mut view) in segments.into_iter().enumerate() {
            if let Some(first) = self.first.filter(|_| !self.skips_torn_end) {
                return self.plan(view, first, true).await;
            }
            if i < skippable && view.shrink_to_file().await? {
                (self.position, self.limit, self.from_tail, self.upto_tail) = (None, None, None, None);
            }
            // Compaction may have taken everything from `from` on out of its segment: the next one answers then.
            let start = match self.position {
                Some(position) if i == 0 => position,
                _ => view.floor(self.from, if i == 0 { self.from_tail } else { None }).await?,
            };
            let first = match view.walk_to(start, self.from).await {
                Err(error) if i < skippable && error.kind() == io::ErrorKind::UnexpectedEof => None,
                walked => walked?,
            };
            let Some(first) = first else { continue };
            if i < skippable && first.position.saturating_add(first.size) > view.size {
                continue;
            }
            if first.base >= self.upto {
                view.check_end(first)?;
                break;
            }
            return self.plan(view, first, i == 0).await;
        }
        Ok(ReadPlan::empty(self.from))
    }

    async fn plan(self, mut view: SegmentView, first: BatchPlace, expected: bool) -> Result<ReadPlan, ReadError> {
        if first.position.saturating_add(first.size) > view.size {
            let why = format!("segment {} ends inside the batch at position {}", view.base, first.position);
            return Err(io::Error::new(io::ErrorKind::InvalidData, why).into());
        }
        let max = if self.at_least_one { self.max_bytes.max(first.size) } else { self.max_bytes };
        let whole = (view.size, None);
        let (limit, next) = match self.limit.filter(|_| expected) {
            Some((limit, next)) => (limit, Some(next)),
            None if self.upto >= view.end => whole,
            // So little may be read that the end of what may be seen does not matter, if it is further away.
            None => {
                let start = view.floor(self.upto, if expected { self.upto_tail } else { None }).await?;
                match view.walk_to(start.max(first.position), self.upto).await? {
                    Some(place) => (place.position, Some(place.base)),
                    None => whole,
                }
            }
        };
        let available = limit.saturating_sub(first.position);
        if available == 0 {
            view.check_end(first)?;
        }
        let len = available.min(max);
        let file = view.file().await?;
        let next_offset = next.filter(|_| len == available);
        let next_batch = if len < available { first_beyond(&file, first, len, limit).await } else { None };
        let whole_len = next_batch.map(|batch| batch.position - first.position);
        let range =
            (len > 0).then(|| FileRange::new(file, u64::from(first.position), len).with_batches(first.size, whole_len));
        let holds_one_batch = first.size <= len && len / 2 < first.size;
        let after_first = holds_one_batch.then(|| (first.last.plus(1), first.position + first.size));
        let (first_offset, segment, index) = (first.base, view.base, view.index);
        Ok(ReadPlan { range, first_offset, segment, next_offset, index, next_batch, after_first })
    }
}

/// The first batch that does not fit into the `len` bytes from `first` on, if that is cheap to find. Batches end at `limit`.
async fn first_beyond(file: &File, first: BatchPlace, len: u32, limit: u32) -> Option<BatchPlace> {
    let mut walk = Walk::new(file.clone(), first.position.saturating_add(first.size), limit);
    let mut batch = first;
    while batch.size <= first.position + len - batch.position {
        if batch.size < len / WALKED_BATCHES_MAX || file.is_known_cold(u64::from(batch.position)) {
            return None;
        }
        // A damaged header is reported to the read that begins there.
        batch = walk.next().await.ok()??;
    }
    Some(batch)
}
