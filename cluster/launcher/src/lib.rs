//! Starts, stops, watches and breaks a region: as local processes, as containers, or on several machines.
//! The program `breakwater`, whose command
//! line is [`cli`], and the tests of whole regions are its users.
//!
//! This crate must not: be linked into a node, or reach one but by its pages, its admin socket and, as any client, the AWS
//! endpoint.
//!
//! Start reading at [`Region`]; [`chaos`] has the words for what is to break.

mod account_reset;
mod admin_key;
mod backup;
mod browser_ports;
mod ca_rotation;
pub mod chaos;
pub mod cli;
mod containers;
mod control_calls;
mod data_folder;
pub mod data_nodes;
mod doctor;
mod environment;
mod fault_records;
mod faults;
mod hints;
mod host_calls;
mod host_commands;
mod hosts;
mod init_hooks;
mod instances;
mod last_error;
mod logs;
mod names;
mod node_settings;
mod pages;
mod pid_file;
mod processes;
mod profile;
mod programs;
mod public_keys;
mod recovery;
mod region;
mod rehearse;
mod remote;
mod root_reset;
mod sandbox;
mod scope;
mod shell;
mod signed_calls;
mod start_options;
mod status;
mod survey;
pub mod tables;
mod trail_files;
mod upgrade;
mod validation;
mod waiting;
mod with_names;

pub use hosts::{Host, Settings};
pub use region::Region;
pub use status::{HostStatus, Status};

use admin_key::AdminKey;
use containers::Containers;
use data_folder::default_root;
use hosts::PORT_OFFSET_MAX;
use programs::find_programs;
use region::{AdminCredentials, Condition, initialise_for_containers};
use start_options::StartOptions;
