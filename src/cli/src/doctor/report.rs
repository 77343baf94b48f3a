//! What was found, as a table or as JSON.

use corelog_ring::process::installation::with_installed_paths;
use serde_json::json;

/// How a finding is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// As wanted.
    Ok,
    /// Worth knowing; nothing to do.
    Note,
    /// It works, but not as well as it could.
    Deviates,
    /// corelog does not run like this.
    Broken,
}

impl Verdict {
    fn word(self) -> &'static str {
        match self {
            Self::Ok => "ok",
            Self::Note => "note",
            Self::Deviates => "deviates",
            Self::Broken => "broken",
        }
    }
}

/// One thing that was looked at.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    /// `kernel`, `sysctl`, `disk` ...
    pub area: String,
    /// What was looked at.
    pub what: String,
    /// How it is.
    pub now: String,
    /// How it should be; may be empty.
    pub wanted: String,
    /// How that is.
    pub verdict: Verdict,
    /// What mends it; may be empty.
    pub mend: String,
}

/// All findings, in the order in which they were made.
#[derive(Clone, Debug, Default)]
pub struct Report {
    /// The findings.
    pub findings: Vec<Finding>,
}

impl Report {
    fn add(&mut self, verdict: Verdict, [area, what, now, wanted, mend]: [&str; 5]) {
        self.findings.push(Finding {
            area: area.into(),
            what: what.into(),
            now: now.into(),
            wanted: wanted.into(),
            verdict,
            mend: with_installed_paths(mend),
        });
    }

    /// Something that is as wanted, or deviates.
    pub fn compare(&mut self, area: &str, what: &str, now: &str, wanted: &str, fits: bool, mend: &str) {
        let verdict = if fits { Verdict::Ok } else { Verdict::Deviates };
        self.add(verdict, [area, what, now, wanted, if fits { "" } else { mend }]);
    }

    /// Something that is told and not judged.
    pub fn note(&mut self, area: &str, what: &str, now: &str, wanted: &str) {
        self.add(Verdict::Note, [area, what, now, wanted, ""]);
    }

    /// A note with a remedy.
    pub fn advise(&mut self, area: &str, what: &str, now: &str, mend: &str) {
        self.add(Verdict::Note, [area, what, now, "", mend]);
    }

    /// Makes the commands for a cluster log in as the node with the properties `file`, each after `prefix`.
    pub fn use_node_login(&mut self, file: &str, prefix: &str) {
        for finding in &mut self.findings {
            for text in [&mut finding.mend, &mut finding.wanted] {
                *text = with_node_login(text, file, prefix);
            }
        }
    }

    /// Something that keeps corelog from running.
    pub fn broken(&mut self, area: &str, what: &str, now: &str, wanted: &str) {
        self.add(Verdict::Broken, [area, what, now, wanted, ""]);
    }

    fn count(&self, verdict: Verdict) -> usize {
        self.findings.iter().filter(|finding| finding.verdict == verdict).count()
    }

    /// 0 where all is as wanted, 1 where something deviates, 2 where corelog does not run here.
    pub fn exit_code(&self) -> u8 {
        match (self.count(Verdict::Broken), self.count(Verdict::Deviates)) {
            (1.., _) => 2,
            (0, 1..) => 1,
            (0, 0) => 0,
        }
    }

    /// For people.
    pub fn text(&self) -> String {
        let mut out = String::new();
        let mut area = "";
        for finding in &self.findings {
            if finding.area != area {
                area = &finding.area;
                out += &format!("{area}\n");
            }
            let Finding { what, now, wanted, verdict, mend, .. } = finding;
            out += &format!("  {:<9} {what}: {now}", verdict.word());
            if *verdict != Verdict::Ok && !wanted.is_empty() {
                out += &format!(" (wanted: {wanted})");
            }
            if !mend.is_empty() {
                out += &format!("; {mend}");
            }
            out.push('\n');
        }
        let (deviating, broken) = (self.count(Verdict::Deviates), self.count(Verdict::Broken));
        out += &match (broken, deviating) {
            (0, 0) => "all checks passed\n".to_owned(),
            (0, n) => format!("{n} deviate\n"),
            (b, n) => format!("corelog cannot run here: {b} broken, {n} deviate\n"),
        };
        out
    }

    /// For programs: one object.
    pub fn json(&self) -> String {
        let finding = |f: &Finding| {
            json!({"area": f.area, "what": f.what, "now": f.now, "wanted": f.wanted,
                   "verdict": f.verdict.word(), "mend": f.mend})
        };
        let all: Vec<_> = self.findings.iter().map(finding).collect();
        let report = json!({
            "deviating": self.count(Verdict::Deviates),
            "broken": self.count(Verdict::Broken),
            "findings": all,
        });
        format!("{report:#}\n")
    }
}

fn with_node_login(text: &str, file: &str, prefix: &str) -> String {
    let text = text.replace(" On a secured cluster, add --command-config.", "");
    let (mut rest, mut changed) = (text.as_str(), String::new());
    while let Some((before, after)) = rest.split_once("--bootstrap-server ") {
        let (lead, command) = before.split_at(before.rfind("corelog ").unwrap_or(before.len()));
        let address;
        (address, rest) = after.split_at(after.find([' ', '`']).unwrap_or(after.len()));
        changed += &if rest.starts_with(" --command-config ") {
            format!("{before}--bootstrap-server {address}") // that file has the login
        } else {
            format!("{lead}{}{command}--via-node {file}", if command.is_empty() { "" } else { prefix })
        };
    }
    changed + rest
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_command_of_a_remedy_gets_the_nodes_login() {
        let remedy = "Run `corelog a --bootstrap-server h:1`, then corelog b --bootstrap-server h:1 --all. On a secured cluster, add --command-config.";
        assert_eq!(
            with_node_login(remedy, "/f", "sudo "),
            "Run `sudo corelog a --via-node /f`, then sudo corelog b --via-node /f --all."
        );
        let with_own_file = "`corelog c --bootstrap-server h:1 --command-config server.properties add-controller`";
        assert_eq!(with_node_login(with_own_file, "/f", "sudo "), with_own_file);
    }
}
