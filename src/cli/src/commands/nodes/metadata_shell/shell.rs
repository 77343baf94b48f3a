//! The commands of the metadata shell.

use super::tree::Node;
use crate::commands::Streams;
use crate::commands::print::{json, string};
use clap::{CommandFactory, Parser};
use corelog_protocol::json::Json;
use std::collections::VecDeque;
use std::io;

const HISTORY_MAX: usize = 500;

/// Paths may contain *, ? and {a,b}
#[derive(Parser)]
#[command(multicall = true)]
enum Line {
    /// Print files
    Cat {
        #[arg(required = true)]
        paths: Vec<String>,
    },
    /// Change the working directory
    Cd {
        #[arg(default_value = "/")]
        path: String,
    },
    /// Leave the shell
    Exit,
    /// Print the paths of all nodes below these
    Find {
        #[arg(default_value = ".")]
        paths: Vec<String>,
    },
    /// Print the last commands
    History { count: Option<usize> },
    /// List directories
    Ls {
        #[arg(default_value = ".")]
        paths: Vec<String>,
    },
    /// Print the help of a command
    Man { command: String },
    /// Print the working directory
    Pwd,
    /// Print all files below these paths
    Tree {
        #[arg(required = true)]
        paths: Vec<String>,
    },
}

pub struct Shell<'a> {
    root: &'a Node,
    as_json: bool,
    working_dir: Vec<&'a str>,
    history: VecDeque<(u64, String)>,
}

impl<'a> Shell<'a> {
    pub fn new(root: &'a Node, as_json: bool) -> Self {
        Self { root, as_json, working_dir: Vec::new(), history: VecDeque::new() }
    }

    /// False after `exit`. As in Kafka's shell, a failed command only prints a line.
    pub fn run(&mut self, words: &[String], streams: &mut Streams<'_>) -> io::Result<bool> {
        let Some(name) = words.first() else { return Ok(true) };
        self.history.push_back((self.history.back().map_or(0, |(number, _)| number + 1), words.join(" ")));
        self.history.drain(..self.history.len().saturating_sub(HISTORY_MAX));
        match Line::try_parse_from(words) {
            Err(help) => write!(streams.out, "{help}")?,
            Ok(Line::Exit) => return Ok(false),
            Ok(Line::Pwd) => writeln!(streams.out, "{}", absolute(&self.working_dir))?,
            Ok(Line::Cd { path }) => match self.root.resolve(&self.working_dir, &path).pop() {
                Some((found, Node { content: None, .. })) => self.working_dir = found,
                Some(_) => writeln!(streams.out, "cd: {path}: not a directory.")?,
                None => writeln!(streams.out, "cd: {path}: no such directory.")?,
            },
            Ok(Line::History { count }) => {
                let mut last = self.history.iter().rev().take(count.unwrap_or(HISTORY_MAX)).rev();
                last.try_for_each(|(number, line)| writeln!(streams.out, "{number:>5}  {line}"))?;
            }
            Ok(Line::Man { command }) => match Line::command().find_subcommand_mut(&command) {
                Some(known) => write!(streams.out, "{}", known.render_help())?,
                None => writeln!(streams.out, "man: unknown command {command}. Type help to get a list of commands.")?,
            },
            Ok(Line::Cat { paths } | Line::Find { paths } | Line::Ls { paths } | Line::Tree { paths }) => {
                self.show(name, &paths, streams)?
            }
        }
        Ok(true)
    }

    fn show(&self, command: &str, patterns: &[String], streams: &mut Streams<'_>) -> io::Result<()> {
        let (mut items, mut listed) = (Vec::new(), Vec::new());
        for pattern in patterns {
            let found = self.root.resolve(&self.working_dir, pattern);
            if found.is_empty() {
                let no = if matches!(command, "cat" | "tree") { "No" } else { "no" };
                writeln!(streams.out, "{command}: {pattern}: {no} such file or directory.")?;
            }
            for (path, node) in found {
                match command {
                    "cat" if node.content.is_none() => writeln!(streams.out, "cat: {pattern}: Is a directory")?,
                    _ if self.as_json => items.extend(json_items(command, &path, node)),
                    "ls" => listed.push((path.last().copied().unwrap_or("/"), node)),
                    "find" => {
                        let start = if pattern.contains(['*', '?', '{']) { absolute(&path) } else { pattern.clone() };
                        node.walk(start).iter().try_for_each(|(path, _)| print_line(0, path, streams))?;
                    }
                    _ => print_tree(node, 0, streams)?,
                }
            }
        }
        if self.as_json { json(streams, &Json::Array(items)) } else { print_listing(listed, streams) }
    }
}

fn absolute(path: &[&str]) -> String {
    format!("/{}", path.join("/"))
}

fn json_items(command: &str, path: &[&str], node: &Node) -> Vec<Json> {
    let file = |(path, node): (String, &Node)| {
        Some(Json::Object(vec![("path", Json::Text(path)), ("value", node.content.as_ref()?.1.clone())]))
    };
    match command {
        "ls" if node.content.is_none() => node.children.keys().map(string).collect(),
        "ls" => path.last().into_iter().map(string).collect(),
        "find" => node.walk(absolute(path)).into_iter().map(|(path, _)| Json::Text(path)).collect(),
        _ => node.walk(absolute(path)).into_iter().filter_map(file).collect(),
    }
}

/// Names and values come from clients: control characters must not reach the terminal.
fn print_line(indent: usize, text: &str, streams: &mut Streams<'_>) -> io::Result<()> {
    writeln!(streams.out, "{:indent$}{}", "", text.replace(char::is_control, "\u{fffd}"))
}

fn print_tree(node: &Node, indent: usize, streams: &mut Streams<'_>) -> io::Result<()> {
    for (name, child) in &node.children {
        print_line(indent, &format!("{name}:"), streams)?;
        print_tree(child, indent + 2, streams)?;
    }
    node.content.iter().try_for_each(|(text, _)| print_line(indent, text, streams))
}

fn print_listing(mut nodes: Vec<(&str, &Node)>, streams: &mut Streams<'_>) -> io::Result<()> {
    nodes.sort_by_key(|(_, node)| node.content.is_none());
    for (index, (name, node)) in nodes.iter().enumerate() {
        if node.content.is_some() {
            print_line(0, name, streams)?;
        } else if nodes.len() > 1 && !node.children.is_empty() {
            if index > 0 {
                writeln!(streams.out)?;
            }
            print_line(0, &format!("{name}:"), streams)?;
        }
        node.children.keys().try_for_each(|name| print_line(0, name, streams))?;
    }
    Ok(())
}
