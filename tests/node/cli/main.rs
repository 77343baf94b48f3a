//! The program as a user meets it: its commands, its tools, its scripts, and the broker as a process among others.

mod broker;
mod console;
mod process;
mod profile;
mod scripts;
mod settings;
mod start;
mod support;
