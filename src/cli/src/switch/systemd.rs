//! Asks and instructs systemd, through `systemctl`.

use corelog_log::removal::disk;
use corelog_ring::fs;
use corelog_ring::process::exec;
use std::collections::BTreeMap;
use std::ffi::OsString;
use std::path::Path;
use std::time::Duration;

pub const CORELOG_UNIT: &str = "corelog.service";
/// No command waits for a start or a stop.
const TIMEOUT: Duration = Duration::from_secs(120);
const PROPERTIES: &str = "Id,LoadState,ActiveState,SubState,Job,StatusText,MainPID,ControlGroup,FragmentPath,DropInPaths,\
    RequiredBy,WantedBy,BoundBy,ConsistsOf,DynamicUser,LimitNOFILE,MemoryHigh,MemoryMax,CPUQuotaPerSecUSec,CPUAffinity";

pub fn systemctl(arguments: &[&str]) -> Result<String, String> {
    let words = Vec::from_iter(arguments.iter().map(OsString::from));
    match exec::run(Path::new("systemctl"), &words, TIMEOUT) {
        Ok((true, printed)) => Ok(printed),
        Ok((false, printed)) => Err(format!("systemctl {} failed: {}", arguments.join(" "), printed.trim())),
        Err(error) => Err(format!("Cannot run systemctl {}: {error}", arguments.join(" "))),
    }
}

/// A unit's properties at one moment.
pub struct Unit(BTreeMap<String, String>);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Activity {
    Running,
    /// It starts or stops.
    Changing,
    /// Also while it waits to be restarted after a failure.
    Stopped,
}

impl Unit {
    pub fn show(name: &str) -> Result<Self, String> {
        let printed = systemctl(&["show", "--property", PROPERTIES, "--", name])?;
        let pairs = printed.lines().filter_map(|line| line.split_once('='));
        Ok(Self(pairs.map(|(key, value)| (key.to_owned(), value.to_owned())).collect()))
    }

    pub fn get(&self, property: &str) -> &str {
        self.0.get(property).map_or("", String::as_str)
    }

    pub fn exists(&self) -> bool {
        self.get("LoadState") == "loaded"
    }

    pub fn activity(&self) -> Activity {
        let has_job = !matches!(self.get("Job"), "" | "0");
        match self.get("ActiveState") {
            _ if self.get("SubState").starts_with("auto-restart") => Activity::Stopped,
            "active" | "reloading" if !has_job => Activity::Running,
            "inactive" | "failed" if !has_job => Activity::Stopped,
            _ => Activity::Changing,
        }
    }
}

pub fn require_running(unit: &str) -> Result<(), String> {
    match Unit::show(unit)?.activity() {
        Activity::Stopped => {
            Err(format!("{unit} has stopped. See journalctl -u {unit}, and then repeat this command or undo it."))
        }
        _ => Ok(()),
    }
}

/// The program of corelog's service.
pub fn service_program() -> Result<String, String> {
    let printed = systemctl(&["show", "--property", "ExecStart", CORELOG_UNIT])?;
    let path = printed.split_once("path=").and_then(|(_, rest)| rest.split_once(" ;"));
    path.map(|(path, _)| path.to_owned()).ok_or_else(|| format!("{CORELOG_UNIT} has no ExecStart"))
}

pub fn write_file(path: &Path, text: &str) -> Result<(), String> {
    let written =
        fs::create_dir_all(path.parent().unwrap_or(path)).and_then(|()| fs::write_atomic(path, text.as_bytes()));
    written.map_err(|error| format!("Cannot write {}: {error}", path.display()))
}

/// A file that is absent already is no error.
pub fn delete_file(path: &Path) -> Result<(), String> {
    if !fs::exists(path) {
        return Ok(());
    }
    let removed = disk::delete_auxiliary(path).and_then(|()| fs::sync_dir(path.parent().unwrap_or(path)));
    removed.map_err(|error| format!("Cannot remove {}: {error}", path.display()))
}
