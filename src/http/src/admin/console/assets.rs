//! The files of the page.

use super::{Content, Error, Result};
use bytes::Bytes;
use std::sync::LazyLock;

/// Each after those it imports. They share one scope, so their top-level names must differ.
const MODULES: &[&str] = &[
    include_str!("assets/api.js"),
    include_str!("assets/dom.js"),
    include_str!("assets/format.js"),
    include_str!("assets/table.js"),
    include_str!("assets/chart.js"),
    include_str!("assets/overview.js"),
    include_str!("assets/configs.js"),
    include_str!("assets/parts.js"),
    include_str!("assets/produce.js"),
    include_str!("assets/save.js"),
    include_str!("assets/topic_changes.js"),
    include_str!("assets/topics.js"),
    include_str!("assets/record.js"),
    include_str!("assets/search.js"),
    include_str!("assets/records.js"),
    include_str!("assets/diff.js"),
    include_str!("assets/schemas.js"),
    include_str!("assets/cluster.js"),
    include_str!("assets/access.js"),
    include_str!("assets/group_changes.js"),
    include_str!("assets/groups.js"),
    include_str!("assets/mqtt.js"),
    include_str!("assets/usage.js"),
    include_str!("assets/app.js"),
];

/// All modules as one, which saves the browser a request for each and several round trips. An import must fit on one line.
static SCRIPT: LazyLock<String> = LazyLock::new(|| {
    MODULES.iter().flat_map(|module| module.split_inclusive('\n')).filter(|line| !line.starts_with("import ")).collect()
});

pub(super) fn find(path: &str) -> Result<Content> {
    let (content_type, text) = match path {
        "" => ("text/html; charset=utf-8", include_str!("assets/index.html")),
        "style.css" => ("text/css; charset=utf-8", include_str!("assets/style.css")),
        "icon.svg" => ("image/svg+xml", include_str!("assets/icon.svg")),
        "app.js" => ("text/javascript; charset=utf-8", SCRIPT.as_str()),
        _ => return Err(Error::not_found("No such page.")),
    };
    Ok(Content::Bytes(content_type, Bytes::from_static(text.as_bytes())))
}
