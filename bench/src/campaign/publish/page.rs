//! The part of a Markdown page between `<!-- bench NAME -->` and `<!-- /bench NAME -->`.

use crate::campaign::plan::in_file;
use std::path::Path;
use std::{fs, io};

pub fn replaced(page: &str, name: &str, text: &str) -> Result<String, String> {
    let (open, close) = (format!("<!-- bench {name} -->"), format!("<!-- /bench {name} -->"));
    let are_unique = [&open, &close].iter().all(|marker| page.matches(*marker).count() == 1);
    match page.split_once(&open).and_then(|(before, rest)| Some((before, rest.split_once(&close)?.1))) {
        Some((before, after)) if are_unique => Ok(format!("{before}{open}\n\n{}\n\n{close}{after}", text.trim())),
        _ => Err(format!("expected one {open}, and after it one {close}")),
    }
}

/// True where the text before the first table has `setup` as a sentence.
pub fn names_setup(page: &str, setup: &str) -> bool {
    page.split_once("<!-- bench ").is_some_and(|(introduction, _)| introduction.contains(&format!("{setup}.")))
}

pub fn read(path: &Path) -> io::Result<String> {
    fs::read_to_string(path).map_err(|error| in_file(path, error))
}

fn read_replaced(path: &Path, name: &str, text: &str) -> io::Result<String> {
    replaced(&read(path)?, name, text).map_err(|why| in_file(path, why))
}

pub fn check(path: &Path, name: &str) -> io::Result<()> {
    read_replaced(path, name, "").map(drop)
}

pub fn rewrite(path: &Path, name: &str, text: &str) -> io::Result<()> {
    write(path, &read_replaced(path, name, text)?)
}

/// By a rename, because a campaign can fill the disk.
pub fn write(path: &Path, content: &str) -> io::Result<()> {
    let new = path.with_extension("bench-new");
    fs::write(&new, content).and_then(|()| fs::rename(&new, path)).map_err(|error| in_file(path, error))
}
