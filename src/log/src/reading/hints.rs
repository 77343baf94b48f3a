//! What a log remembers of its latest writes and reads, so that a sequential reader needs no index look-up.

use crate::format::index::Page;
use crate::reading::walk::BatchPlace;
use corelog_base::Offset;
use corelog_ring::file::File;
use corelog_ring::prefetch;
use std::collections::VecDeque;

/// Enough for the last few writes and a handful of readers.
const HINTS_MAX: usize = 16;

/// See the module. Whatever moves or removes batches in a segment must [`clear`](Self::clear) it.
#[derive(Debug, Default)]
pub struct Hints {
    places: VecDeque<Place>,
    /// Boxed, because most logs are only read at their end.
    catch_up: Option<Box<CatchUp>>,
}

#[derive(Debug, Default)]
struct CatchUp {
    /// The batches at which catch-up readers stopped, each with its segment.
    batches: VecDeque<(Offset, BatchPlace)>,
    /// The closed segment whose file is kept open.
    reading: Option<Offset>,
    /// The offset index that the last look-up used.
    index: Option<(Offset, IndexPage)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Place {
    segment: Offset,
    offset: Offset,
    position: u32,
}

/// An open index file, and the page the last look-up ended in.
#[derive(Clone, Debug)]
pub(crate) struct IndexPage {
    pub file: File,
    pub page: Option<Page>,
}

fn push_bounded<T: PartialEq>(hints: &mut VecDeque<T>, hint: T) {
    if hints.iter().rev().any(|known| *known == hint) {
        return;
    }
    if hints.len() == HINTS_MAX {
        hints.pop_front();
    }
    hints.push_back(hint);
}

impl Hints {
    /// The batch that begins with `offset` stands, or will stand, at `position` of `segment`.
    pub(crate) fn note(&mut self, segment: Offset, offset: Offset, position: u32) {
        push_bounded(&mut self.places, Place { segment, offset, position });
    }

    /// A read of `segment` stopped in front of `batch`.
    pub(crate) fn note_batch(&mut self, segment: Offset, batch: BatchPlace) {
        push_bounded(&mut self.catch_up.get_or_insert_default().batches, (segment, batch));
    }

    #[inline]
    pub(crate) fn prefetch(&self) {
        self.places.front().into_iter().chain(self.places.iter().rev().take(2)).for_each(prefetch::value);
    }

    /// As [`Self::note`] for the end of the log after a write, which cannot be known yet.
    pub(crate) fn note_end(&mut self, segment: Offset, offset: Offset, position: u32) {
        if self.places.len() == HINTS_MAX {
            self.places.pop_front();
        }
        self.places.push_back(Place { segment, offset, position });
    }

    pub(crate) fn position(&self, segment: Offset, offset: Offset) -> Option<u32> {
        if offset == segment {
            return Some(0);
        }
        let place = self.places.iter().rev().find(|place| place.segment == segment && place.offset == offset);
        place.map(|place| place.position).or_else(|| self.batch(segment, offset).map(|batch| batch.position))
    }

    /// The batch of `segment` that begins with `offset`, if a read stopped in front of it.
    pub(crate) fn batch(&self, segment: Offset, offset: Offset) -> Option<BatchPlace> {
        let batches = &self.catch_up.as_ref()?.batches;
        batches.iter().rev().find(|(of, batch)| *of == segment && batch.base == offset).map(|(_, batch)| *batch)
    }

    pub(crate) fn keep_index(&mut self, segment: Offset, index: IndexPage) {
        self.catch_up.get_or_insert_default().index = Some((segment, index));
    }

    pub(crate) fn index_of(&self, segment: Offset) -> Option<IndexPage> {
        self.catch_up.as_ref()?.index.as_ref().filter(|(of, _)| *of == segment).map(|(_, index)| index.clone())
    }

    /// The closed segment whose file stays open for its reader.
    pub(crate) fn reading(&self) -> Option<Offset> {
        self.catch_up.as_ref()?.reading
    }

    /// Keeps the file of `segment` open. Returns the segment whose file was kept before.
    pub(crate) fn replace_reading(&mut self, segment: Offset) -> Option<Offset> {
        self.catch_up.get_or_insert_default().reading.replace(segment)
    }

    /// Segments before `start` are gone.
    pub(crate) fn forget_before(&mut self, start: Offset) {
        self.places.retain(|place| place.segment >= start);
        if let Some(catch_up) = &mut self.catch_up {
            catch_up.batches.retain(|(segment, _)| *segment >= start);
            catch_up.reading.take_if(|segment| *segment < start);
            catch_up.index.take_if(|(segment, _)| *segment < start);
        }
    }

    pub(crate) fn holds_files(&self) -> bool {
        self.catch_up.as_ref().is_some_and(|catch_up| catch_up.index.is_some())
    }

    /// Forgets the files; positions stay known.
    pub(crate) fn close_files(&mut self) {
        if let Some(catch_up) = &mut self.catch_up {
            (catch_up.reading, catch_up.index) = (None, None);
        }
    }

    pub(crate) fn clear(&mut self) {
        *self = Self::default();
    }
}
