//! `corelog.logging.*`: the server's own log (docs/operate/LOGGING.md).

use super::Config;
use super::settings::Settings;
use corelog_base::logging::{Format, LevelMap, parse_levels};
use corelog_ring::rotating_file::RotatingFile;
use std::path::PathBuf;

/// How the server logs.
#[derive(Clone, Debug)]
pub struct LoggingConfig {
    /// `corelog.logging.level`.
    pub levels: LevelMap,
    /// `corelog.logging.format`.
    pub format: Format,
    /// `corelog.logging.output`.
    pub output: LogOutput,
    /// `corelog.logging.journal.socket`.
    pub journal_socket: PathBuf,
}

/// Where the log goes.
#[derive(Clone, Debug)]
pub enum LogOutput {
    /// The journal if standard output is connected to it, else standard output.
    Auto,
    /// Standard output.
    Stdout,
    /// Standard error.
    Stderr,
    /// journald, with priorities and fields.
    Journal,
    /// `corelog.logging.file`.
    File(RotatingFile),
}

impl LoggingConfig {
    pub(super) fn read(settings: &Settings) -> Result<Self, String> {
        let level = settings.text("corelog.logging.level").unwrap_or_default();
        let levels = parse_levels(level)
            .map_err(|reason| format!("Invalid value {level} for configuration corelog.logging.level: {reason}"))?;
        let format = if settings.text("corelog.logging.format") == Some("json") { Format::Json } else { Format::Text };
        let (bytes_max, files_max) =
            (settings.number("corelog.logging.file.bytes"), settings.number("corelog.logging.file.count"));
        let file = settings.text("corelog.logging.file").filter(|path| !path.is_empty());
        let output = match (settings.text("corelog.logging.output").unwrap_or_default(), file) {
            ("stdout", _) => LogOutput::Stdout,
            ("stderr", _) => LogOutput::Stderr,
            ("journal", _) if format == Format::Json => {
                return Err("corelog.logging.format=json cannot be combined with corelog.logging.output=journal; \
                            `journalctl -o json` shows the journal's fields as JSON"
                    .into());
            }
            ("journal", _) => LogOutput::Journal,
            (_, Some(path)) => LogOutput::File(RotatingFile { path: path.into(), bytes_max, files_max }),
            ("file", None) => return Err("corelog.logging.output=file requires corelog.logging.file".into()),
            (_, None) if format == Format::Json => LogOutput::Stdout,
            (_, None) => LogOutput::Auto,
        };
        let journal_socket = settings.text("corelog.logging.journal.socket").unwrap_or_default().into();
        Ok(Self { levels, format, output, journal_socket })
    }
}

impl Config {
    /// Keeps the levels set with `kafka-configs`. Kafka ignores plain files in its directories.
    pub fn log_levels_file(&self) -> PathBuf {
        self.metadata_log_dir.join("corelog-log-levels")
    }
}
