//! `corelog top`: rates, slow requests and lag, from the difference between two scrapes of `/metrics`.

mod diagnosis;
mod metrics;
mod report;
mod screen;
mod source;
mod usage;

use super::{Output, Streams, Style, Tool, ToolError, connect, print, profile};
use crate::profile::{ADMIN_SERVERS, Properties};
use crate::service;
use clap::{Args, FromArgMatches};
use corelog_ring::process::Signals;
use corelog_ring::terminal::Terminal;
use corelog_ring::{clock, plain};
use diagnosis::Diagnosis;
use report::Report;
pub(super) use report::Unit;
use screen::Layout;
pub(super) use screen::{fit, number};
pub use source::Source;
use std::path::PathBuf;
use std::time::Duration;

pub const TOOL: Tool = Tool {
    name: "top",
    script: "",
    about: "Shows problems, rates, slow requests and the lag of groups, live",
    style: Style::Kafka,
    arguments: |command| Arguments::augment_args(command),
    run: |matches, streams| run(&Arguments::from_arg_matches(matches)?, streams),
};

/// How often the screen is checked for a new size.
const RESIZE_CHECK_MS: i64 = 250;
const CTRL_C: u8 = 3;
const DEFAULT_SERVER: &str = "127.0.0.1:9644";

#[derive(Args)]
struct Arguments {
    /// Admin listeners (corelog.admin.listener), as host:port or a URL; several nodes are added up [default: the installed service's, or 127.0.0.1:9644]
    #[arg(long, value_name = "ADDRESS,...", value_delimiter = ',')]
    admin_server: Vec<String>,
    /// A properties file with corelog.admin.token, corelog.admin.names.token, or corelog.admin.user and corelog.admin.password, and ssl.* keys
    #[arg(long, value_name = "FILE")]
    command_config: Option<PathBuf>,
    /// A saved connection, instead of the selected one; see corelog profile
    #[arg(long, value_name = "NAME", conflicts_with = "admin_server")]
    profile: Option<String>,
    /// Time between two reports
    #[arg(long, short = 'd', value_name = "SECONDS", default_value = "2", value_parser = interval)]
    interval: Duration,
    /// Print this many reports, 0 for no end [default: a live display on a terminal, otherwise 1]
    #[arg(long, short = 'n')]
    count: Option<u64>,
    /// Requests that take longer count as slow
    #[arg(long, value_name = "MS", default_value_t = 100)]
    slow_ms: u32,
    /// Rows of each table in a printed report; JSON has all rows
    #[arg(long, default_value_t = 20)]
    rows: usize,
    #[arg(long, hide = true)]
    bootstrap_server: Option<String>,
    #[command(flatten)]
    output: Output,
}

fn interval(text: &str) -> Result<Duration, &'static str> {
    let seconds = text.parse().ok().filter(|seconds| (0.1..=3600.0).contains(seconds));
    seconds.map(Duration::from_secs_f64).ok_or("expected 0.1 to 3600 seconds")
}

fn run(arguments: &Arguments, streams: &mut Streams<'_>) -> Result<(), ToolError> {
    if arguments.bootstrap_server.is_some() {
        return Err(ToolError::Usage(
            "top reads the admin listener, not a Kafka listener: use --admin-server host:9644".into(),
        ));
    }
    let mut properties = arguments.command_config.as_deref().map(connect::load).transpose()?.unwrap_or_default();
    if !arguments.admin_server.is_empty() {
        connect::set(&mut properties, ADMIN_SERVERS, arguments.admin_server.join(","));
    }
    // It changes nothing, so a selected profile without admin listeners leaves the defaults.
    if arguments.profile.is_some()
        || (arguments.admin_server.is_empty() && profile::find(None)?.is_some_and(|it| it.get(ADMIN_SERVERS).is_some()))
    {
        properties = profile::merge(arguments.profile.as_deref(), ADMIN_SERVERS, &properties)?.unwrap_or(properties);
    }
    let is_told = properties.contains_key(ADMIN_SERVERS) || arguments.command_config.is_some();
    let (mut sources, service_error) = match if is_told { Ok(None) } else { service_source(streams) } {
        Ok(Some(source)) => (vec![source], None),
        other => (given_sources(&properties)?, other.err()),
    };
    let source_count = sources.len();
    let mut previous = Diagnosis::default();
    let mut measure = || {
        let mut report = Report::new(sources.iter_mut().map(Source::poll), arguments.slow_ms, clock::now().wall);
        if let Some(diagnosis) = sources.iter().find_map(Source::diagnosis) {
            report.add_diagnosis(&diagnosis, &previous);
            previous = diagnosis;
        }
        if let Some(usage) = sources.iter().find_map(Source::usage) {
            report.add_usage(usage);
        }
        report
    };
    let mut report = measure();
    if report.errors.len() == source_count {
        report.errors.extend(service_error.filter(|error| !report.errors.contains(error)));
        return Err(ToolError::Failed(report.errors.join("\n")));
    }
    let _signals = Signals::install()?;
    if let Some(terminal) = (arguments.count.is_none() && !arguments.output.is_json()).then(Terminal::enter).flatten() {
        return live(&terminal, report, &mut measure, arguments.interval, streams);
    }
    for _ in 0..arguments.count.map_or(1, |count| if count == 0 { u64::MAX } else { count }) {
        let due = clock::mono().plus(arguments.interval);
        while clock::mono() < due {
            if plain::wait(std::iter::empty(), None, due)?.stop {
                return Err(ToolError::Interrupted);
            }
        }
        report = measure();
        if arguments.output.is_json() {
            print::json(streams, &report.json())?;
        } else {
            writeln!(streams.out, "{}\n", screen::text(&report, arguments.rows))?;
            streams.out.flush()?;
        }
    }
    if report.errors.is_empty() { Ok(()) } else { Err(ToolError::Told) }
}

/// The installed service, if it answers.
fn service_source(streams: &mut Streams<'_>) -> Result<Option<Source>, String> {
    let Some(file) = service::default_file()? else { return Ok(None) };
    let source = Source::of_node(&service::load(Some(file.clone())).map_err(|error| error.to_string())?)?;
    source.probe()?;
    let _ = writeln!(streams.err, "Using {}", file.display());
    Ok(Some(source))
}

fn given_sources(properties: &Properties) -> Result<Vec<Source>, ToolError> {
    let addresses = properties.get(ADMIN_SERVERS).map_or(DEFAULT_SERVER, String::as_str).split(',');
    addresses.map(|address| Source::new(address.trim(), properties).map_err(ToolError::Usage)).collect()
}

fn live(
    terminal: &Terminal,
    mut report: Report,
    measure: &mut dyn FnMut() -> Report,
    interval: Duration,
    streams: &mut Streams<'_>,
) -> Result<(), ToolError> {
    let (mut input, mut layout, mut shown) = (plain::Input::new(), Layout::default(), String::new());
    let mut due = clock::mono().plus(interval.min(Duration::from_secs(1)));
    loop {
        let frame = screen::frame(&report, &layout, terminal.size());
        if frame != shown {
            streams.out.write_all(frame.as_bytes())?;
            streams.out.flush()?;
            shown = frame;
        }
        let woken = plain::wait(std::iter::empty(), Some(&input), due.min(clock::mono().plus_ms(RESIZE_CHECK_MS)))?;
        if woken.stop {
            return Err(ToolError::Interrupted);
        }
        if woken.input {
            let mut keys = [0; 64];
            if input.read(&mut keys)? == 0 || keys.contains(&b'q') || keys.contains(&CTRL_C) {
                return Ok(());
            }
            keys.into_iter().for_each(|key| layout.press(key));
        }
        if clock::mono() >= due {
            if !layout.is_paused {
                report = measure();
            }
            due = clock::mono().plus(interval);
        }
    }
}
