//! The files of the page, served as they are written.

use super::{Content, Error, Result};
use bytes::Bytes;

macro_rules! files {
    ($($name:literal),*) => { &[$(($name, include_str!(concat!("assets/", $name)))),*] };
}

const FILES: &[(&str, &str)] = files![
    "index.html",
    "style.css",
    "icon.svg",
    "app.js",
    "api.js",
    "dom.js",
    "format.js",
    "table.js",
    "chart.js",
    "overview.js",
    "topics.js",
    "records.js",
    "groups.js",
    "configs.js"
];

pub(super) fn find(path: &str) -> Result<Content> {
    let path = if path.is_empty() { "index.html" } else { path };
    let (_, text) = FILES.iter().find(|(name, _)| *name == path).ok_or(Error::not_found("No such page."))?;
    let content_type = match path.rsplit('.').next() {
        Some("html") => "text/html; charset=utf-8",
        Some("css") => "text/css; charset=utf-8",
        Some("svg") => "image/svg+xml",
        _ => "text/javascript; charset=utf-8",
    };
    Ok(Content::Bytes(content_type, Bytes::from_static(text.as_bytes())))
}
