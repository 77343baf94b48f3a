//! Arguments -> configuration -> broker; every failure is a sentence on standard error and exit code 1.

#![forbid(unsafe_code)]

use clap::{CommandFactory, FromArgMatches};
use corelog::broker;
use corelog_cli::arguments::node::NodeArguments;
use corelog_cli::arguments::tool::{DoctorArguments, DumpArguments, TakeoverArguments, VerifyArguments};
use corelog_cli::arguments::{Arguments, Command, RestartArguments};
use corelog_cli::backup;
use corelog_cli::commands::{self, TOOLS};
use corelog_cli::container;
use corelog_cli::doctor;
use corelog_cli::storage;
use corelog_cli::tools::dump::{self, DumpError, DumpRequest, Streams};
use corelog_cli::tools::verify::{self, VerifyRequest};
use corelog_config::{Config, ConfigError, Given, Outside};
use corelog_ring::allocator::Allocator;
use corelog_ring::{clock, fs};
use std::ffi::OsString;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

#[global_allocator]
static ALLOCATOR: Allocator = Allocator;

fn main() -> ExitCode {
    corelog_security::kerberos::select_config_file();
    let words = match commands::command_line() {
        Ok(words) => words,
        Err(successor) => return tell(&successor, false),
    };
    let mut as_json = false;
    let parsed = program_for(&words).try_get_matches_from(words).and_then(|mut matches| match matches.subcommand() {
        Some((name, given)) if commands::find(name).is_some() => Ok(Err((name.to_owned(), given.clone()))),
        _ => {
            if let Some(("storage" | "dump-log", given)) = matches.subcommand() {
                as_json = commands::Output::from_arg_matches(given)?.is_json();
            }
            Arguments::from_arg_matches_mut(&mut matches).map(Ok)
        }
    });
    let arguments = match parsed {
        Ok(Ok(arguments)) => arguments,
        Ok(Err((tool, given))) => return ask(&tool, &given),
        // Also --help and --version come this way, to standard output.
        Err(told) => {
            let printed = told.print();
            // The tools' exit code 1 is an answer: a line they cannot read is 2.
            let wrong = match std::env::args().nth(1).as_deref() {
                Some("verify" | "takeover" | "doctor") => ExitCode::from(2),
                _ => ExitCode::FAILURE,
            };
            return if told.use_stderr() { wrong } else { written(printed, ExitCode::SUCCESS) };
        }
    };
    match arguments.command {
        Some(Command::Storage(command)) if as_json => {
            match commands::storage_json(&command, &|file| load(Some(file.to_owned()), Vec::new())) {
                Ok((json, success)) => print(&format!("{json}\n"), ExitCode::from(u8::from(!success))),
                Err(why) => tell(&why, false),
            }
        }
        Some(Command::Storage(command)) => {
            let done = storage::run(&command, &|file| load(Some(file.to_owned()), Vec::new()), clock::now().wall);
            tell(&done.text, done.success)
        }
        Some(Command::DumpLog(arguments)) => dump(&arguments, as_json),
        Some(Command::Verify(arguments)) => verify(arguments),
        Some(Command::Takeover(arguments)) => takeover(&arguments),
        Some(Command::Doctor(arguments)) => examine(arguments),
        Some(Command::Size(arguments)) => {
            corelog_cli::tools::size::run(&arguments).map_or_else(|why| tell(&why, false), |report| tell(&report, true))
        }
        Some(Command::Restart(arguments)) => restart(arguments),
        Some(Command::Status(node)) => on_node(&node, broker::restart::ask_status),
        Some(Command::Backup(given)) => {
            on_node(&given.node, |config| backup::create(config, &given.dir, !given.no_hard_links))
        }
        Some(Command::Restore(given)) => {
            on_node(&given.node, |config| backup::restore(config, &given, &mut io::stdout()))
        }
        Some(Command::ShellFiles { dir }) => match commands::write_shell_files(program(), &dir) {
            Ok(()) => ExitCode::SUCCESS,
            Err(error) => tell(&format!("Cannot write to {}: {error}", dir.display()), false),
        },
        None => match load(arguments.file, arguments.overrides) {
            Ok(config) => serve(config),
            Err(error) => tell(&error.to_string(), false),
        },
    }
}

/// Describing the options of all tools takes a millisecond, which a plain start of a node saves.
fn program_for(words: &[OsString]) -> clap::Command {
    let mut rest = words.iter().skip(1);
    while let Some(word) = rest.next() {
        if !(word.as_encoded_bytes().ends_with(b".properties") || word == "--override" && rest.next().is_some()) {
            return program();
        }
    }
    Arguments::command()
}

fn program() -> clap::Command {
    Arguments::command()
        .mut_subcommand("storage", commands::Output::add_to)
        .mut_subcommand("dump-log", commands::Output::add_to)
        .subcommands(TOOLS.iter().map(commands::Tool::command))
}

/// Runs a command on a node of this machine; both outcomes are a sentence.
fn on_node(node: &NodeArguments, command: impl FnOnce(&Config) -> Result<String, String>) -> ExitCode {
    let config = load(node.config.clone(), node.overrides.clone()).map_err(|error| error.to_string());
    config.and_then(|config| command(&config)).map_or_else(|why| tell(&why, false), |done| tell(&done, true))
}

/// Runs a tool that asks a broker.
fn ask(tool: &str, given: &clap::ArgMatches) -> ExitCode {
    let mut out = std::io::BufWriter::with_capacity(64 << 10, std::io::stdout().lock());
    let mut err = std::io::stderr();
    let mut streams = commands::Streams::new(&mut out, &mut err);
    commands::find(tool).map_or(ExitCode::FAILURE, |tool| ExitCode::from(tool.run(given, &mut streams)))
}

fn serve(config: Config) -> ExitCode {
    let log = match broker::logging::ServerLog::start(&config) {
        Ok(log) => log,
        Err(error) => return tell(&error, false),
    };
    let failure = broker::run(config).err().map(|failure| failure.to_string());
    log.finish(failure.as_deref());
    if failure.is_some() { ExitCode::FAILURE } else { ExitCode::SUCCESS }
}

fn restart(arguments: RestartArguments) -> ExitCode {
    let outcome = match (load(arguments.file.or(arguments.config), arguments.overrides), arguments.trial) {
        (Err(error), _) => Err(error.to_string()),
        (Ok(config), Some(running)) => broker::restart::try_start(&config, &running),
        (Ok(config), None) => broker::restart::request(&config),
    };
    outcome.map_or_else(|why| tell(&why, false), |done| tell(&done, true))
}

fn dump(arguments: &DumpArguments, as_json: bool) -> ExitCode {
    let request = match DumpRequest::of(arguments) {
        Ok(request) => DumpRequest { as_json, ..request },
        Err(why) => return tell(&why, false),
    };
    let mut out = std::io::BufWriter::with_capacity(64 << 10, std::io::stdout().lock());
    let mut streams = Streams { out: &mut out, err: &mut std::io::stderr() };
    let done = dump::dump(&request, &mut streams);
    match (done, out.flush()) {
        (Ok(()), Ok(())) => ExitCode::SUCCESS,
        (Err(DumpError::File(error)), _) => tell(&error.to_string(), false),
        (Err(DumpError::Output(error)), _) | (_, Err(error)) => written(Err(error), ExitCode::SUCCESS),
    }
}

fn examine(arguments: DoctorArguments) -> ExitCode {
    match load(arguments.config, Vec::new()) {
        Ok(config) => {
            let mut report = doctor::run(&config, &|path| fs::read(path), arguments.self_test);
            doctor::examine_metadata_disk(&mut report, &config);
            commands::examine_node(&mut report, &config);
            commands::examine_member(&mut report, &config);
            let is_json = arguments.json || arguments.output == "json";
            print(&if is_json { report.json() } else { report.text() }, ExitCode::from(report.exit_code()))
        }
        Err(error) => {
            complain(&error);
            ExitCode::from(2)
        }
    }
}

fn verify(arguments: VerifyArguments) -> ExitCode {
    let mut whole = true;
    for dir in arguments.dirs {
        let request = VerifyRequest { dir, running: arguments.running };
        let out = &mut std::io::stdout().lock();
        let verified = match backup::is_backup(&request.dir) {
            true => backup::verify(&request.dir, out),
            false => verify::verify(&request, out).map_err(|error| error.to_string()),
        };
        match verified {
            Ok(summary) => whole &= summary.findings == 0,
            Err(error) => {
                complain(&error);
                return ExitCode::from(2);
            }
        }
    }
    if whole { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

fn takeover(arguments: &TakeoverArguments) -> ExitCode {
    let load = |file: &Path| load(Some(file.to_owned()), Vec::new());
    match corelog_cli::takeover::run(arguments, &load, clock::now().wall) {
        Ok(done) => {
            let text = done.lines.join("\n") + "\n";
            print(&text, if done.clear { ExitCode::SUCCESS } else { ExitCode::FAILURE })
        }
        Err(why) => {
            complain(&why);
            ExitCode::from(2)
        }
    }
}

/// Reads the properties file, what it refers to, and the overrides.
fn load(file: Option<PathBuf>, overrides: Vec<(String, String)>) -> Result<Config, ConfigError> {
    let read = |path: PathBuf| match fs::read(&path) {
        Ok(bytes) => Ok((path, bytes)),
        Err(error) => Err(format!("cannot read {}: {error}", path.display())),
    };
    let hostname = || {
        let bytes = fs::read(Path::new("/proc/sys/kernel/hostname")).unwrap_or_default();
        String::from_utf8_lossy(&bytes).trim().to_owned()
    };
    let outside =
        Outside { read_file: &|path| fs::read(path), env: &|name| std::env::var(name).ok(), hostname: &hostname };
    if file.as_deref() == Some(Path::new(container::ENVIRONMENT)) {
        return container::load(overrides, &outside);
    }
    Given { file: file.map(read).transpose().map_err(ConfigError::new)?, overrides }.config(&outside)
}

fn tell(text: &str, success: bool) -> ExitCode {
    if success {
        print(&format!("{text}\n"), ExitCode::SUCCESS)
    } else {
        complain(&text);
        ExitCode::FAILURE
    }
}

/// Prints text to standard output.
fn print(text: &str, done: ExitCode) -> ExitCode {
    let mut out = io::stdout().lock();
    written(out.write_all(text.as_bytes()).and_then(|()| out.flush()), done)
}

/// The exit code after text was written. Whoever closed the pipe has had enough of it: no failure, as in Kafka's tools.
fn written(result: io::Result<()>, done: ExitCode) -> ExitCode {
    match result {
        Err(error) if error.kind() != io::ErrorKind::BrokenPipe => {
            complain(&format!("Unable to write to standard out: {error}"));
            ExitCode::FAILURE
        }
        _ => done,
    }
}

/// Tells of a failure. Nobody is left to be told when standard error is gone too.
fn complain(why: &dyn std::fmt::Display) {
    let _ = writeln!(io::stderr(), "{why}");
}
