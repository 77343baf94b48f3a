//! Where the manual, the scripts and the tuning files are. Messages name them by their paths in a checkout.

use std::path::{Path, PathBuf};
use std::sync::LazyLock;

/// Folders of a checkout, and their names in an installation (scripts/packaging/stage.sh).
const FOLDERS: [(&str, &str); 3] = [("docs/", "doc"), ("scripts/", "scripts"), ("tuning/", "tuning")];

/// `PREFIX/share/corelog`, if this program is `PREFIX/bin/corelog`.
static SHARE: LazyLock<Option<PathBuf>> = LazyLock::new(|| {
    let share = std::env::current_exe().ok()?.parent()?.parent()?.join("share/corelog");
    share.is_dir().then_some(share)
});

/// `message` with the installed path of each file of the checkout that it names. Blocking.
pub fn with_installed_paths(message: &str) -> String {
    SHARE.as_ref().map_or_else(|| message.to_owned(), |share| replace_paths(message, share))
}

fn replace_paths(message: &str, share: &Path) -> String {
    let replace = |piece: &str| {
        let word = piece.trim_end_matches(|c| is_separator(c) || ".,;:".contains(c));
        installed(word, share).map_or_else(|| piece.to_owned(), |path| path + &piece[word.len()..])
    };
    message.split_inclusive(is_separator).map(replace).collect()
}

fn is_separator(c: char) -> bool {
    c.is_whitespace() || "()`".contains(c)
}

/// In quotes where a shell needs them, because hints are pasted.
fn installed(word: &str, share: &Path) -> Option<String> {
    let path = FOLDERS.iter().find_map(|(from, to)| Some(share.join(to).join(word.strip_prefix(from)?)))?;
    let text = path.to_str().filter(|_| path.starts_with(share) && path.exists())?;
    let needs_quotes = text.contains(|c: char| !c.is_alphanumeric() && !"/._-".contains(c));
    Some(if needs_quotes { format!("'{}'", text.replace('\'', r"'\''")) } else { text.to_owned() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_names_of_installed_files_are_replaced() {
        let dir = tempfile::tempdir().unwrap();
        let share = dir.path().join("a user");
        for file in ["doc/operate/BACKUP.md", "scripts/tune.sh"] {
            std::fs::create_dir_all(share.join(file).parent().unwrap()).unwrap();
            std::fs::write(share.join(file), "").unwrap();
        }
        let replaced = |text| replace_paths(text, &share).replace(share.to_str().unwrap(), "SHARE");
        assert_eq!(replaced("run `sudo scripts/tune.sh apply`"), "run `sudo 'SHARE/scripts/tune.sh' apply`");
        assert_eq!(replaced("(docs/operate/BACKUP.md)."), "('SHARE/doc/operate/BACKUP.md').");
        assert_eq!(replaced("see docs/operate/BACKUP.md, é\n"), "see 'SHARE/doc/operate/BACKUP.md', é\n");
        for kept in ["", "docs/mine", "/srv/scripts/tune.sh", "myscripts/tune.sh", "docs//etc"] {
            assert_eq!(replaced(kept), kept);
        }
    }
}
