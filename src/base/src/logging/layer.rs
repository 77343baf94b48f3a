//! From `tracing`'s events to lines.

use super::line::{Fields, Line};
use super::names::logger_of;
use super::{LOG, Log, lock, report_suppressed};
use tracing::span::{Attributes, Id};
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::time::{FormatTime, SystemTime};
use tracing_subscriber::layer::{Context, Layer};
use tracing_subscriber::registry::LookupSpan;

pub(super) struct Lines;

impl<S: Subscriber + for<'a> LookupSpan<'a>> Layer<S> for Lines {
    fn on_new_span(&self, attributes: &Attributes<'_>, id: &Id, context: Context<'_, S>) {
        let Some(span) = context.span(id) else { return };
        let mut fields = Fields::default();
        attributes.record(&mut fields);
        span.extensions_mut().insert(fields);
    }

    fn on_event(&self, event: &Event<'_>, context: Context<'_, S>) {
        let Some(log) = LOG.get() else { return };
        let mut fields = Fields::default();
        event.record(&mut fields);
        if let Some(span) = context.event_span(event)
            && let Some(of_span) = span.extensions().get::<Fields>()
        {
            of_span.values.iter().for_each(|(name, value)| fields.add(name, value.clone()));
        }
        let metadata = event.metadata();
        lock(&log.levels).used.insert(metadata.target());
        let line = Line { level: *metadata.level(), logger: logger_of(metadata.target()), fields };
        if line.level > Level::WARN || lock(&log.levels).is_debug(&line.logger) {
            return log.write(&line);
        }
        let now = (log.destination.clock)();
        report_suppressed(now);
        // An event's name is its file and line.
        let admitted = lock(&log.repeats).admit(metadata.name(), line, now);
        if let Some(line) = admitted {
            log.write(&line);
        }
    }
}

impl Log {
    /// No lock may be held: on the writer's own thread this blocks.
    pub(super) fn write(&self, line: &Line) {
        let mut time = String::new();
        let _ = SystemTime.format_time(&mut Writer::new(&mut time));
        (self.destination.write)(line.encode(self.destination.format, &time).as_bytes());
    }
}
