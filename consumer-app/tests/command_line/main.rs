//! Runs the command line as a process, against the embedded broker over TCP.
//!
//! No test depends on timing: every wait has a limit far above what a healthy machine needs.

#![cfg(unix)]

mod at_end;
mod broker;
mod broker_command;
mod check;
mod cluster;
mod config;
mod dialects;
mod getting_started;
mod group;
mod kcat;
mod lag;
mod output;
mod perf;
mod process;
mod produce;
mod quickstart;
mod reasons;
mod share;
mod signals;
mod slips;
