//! The command line.

use crate::plan::Selection;
use crate::server::{Product, Server};
use crate::tables::Launcher;
use anyhow::{Context, Result};
use breakwater_benchmarks::access_key;
use breakwater_testkit::client::AccessKey;
use clap::{Parser, value_parser};
use std::net::SocketAddr;
use std::path::PathBuf;

#[derive(Parser)]
#[command(about = "Load on Breakwater and its peers, in turns")]
pub struct Args {
    /// Breakwater's DynamoDB endpoint.
    #[arg(long)]
    breakwater: SocketAddr,
    /// File with the access key: an AWS credentials file with one profile.
    #[arg(long)]
    credentials: PathBuf,
    #[arg(long, default_value = "us-east-1")]
    region: String,
    /// A process of the region whose CPU time is counted: KIND=PID.
    #[arg(long = "pid", value_parser = parse_process)]
    pids: Vec<(String, u32)>,
    /// The region's name and its `breakwater` program, with which partitions are counted: NAME=PROGRAM.
    #[arg(long, value_parser = parse_launcher)]
    launcher: Option<Launcher>,
    /// The DynamoDB endpoint of a region of an earlier build.
    #[arg(long, requires = "previous_credentials")]
    previous: Option<SocketAddr>,
    #[arg(long)]
    previous_credentials: Option<PathBuf>,
    #[arg(long = "previous-pid", value_parser = parse_process)]
    previous_pids: Vec<(String, u32)>,
    #[arg(long, value_parser = parse_launcher)]
    previous_launcher: Option<Launcher>,
    /// The leader of an etcd cluster.
    #[arg(long)]
    etcd: Option<SocketAddr>,
    #[arg(long)]
    dynalite: Option<SocketAddr>,
    #[arg(long)]
    ministack: Option<SocketAddr>,
    /// A peer's process whose CPU time is counted: PEER=PID.
    #[arg(long = "peer-pid", value_parser = parse_process)]
    peer_pids: Vec<(String, u32)>,
    /// The length of a round.
    #[arg(long, default_value_t = 2, value_parser = value_parser!(u64).range(1..))]
    pub seconds: u64,
    #[arg(long, default_value_t = 3, value_parser = value_parser!(u32).range(1..))]
    pub rounds: u32,
    /// The length of the sustained run.
    #[arg(long, default_value_t = 120, value_parser = value_parser!(u64).range(1..))]
    pub sustained_seconds: u64,
    /// Everything runs with 32 connections, or with the last number if 32 isn't listed. The other numbers get fewer peers,
    /// and neither the sustained run nor the large table.
    #[arg(long, value_delimiter = ',', default_value = "1,32")]
    pub connections: Vec<usize>,
    /// The workloads to run [default: all].
    #[arg(long, value_delimiter = ',')]
    only: Vec<Selection>,
    /// The same as `--only put`.
    #[arg(long, conflicts_with = "only")]
    only_put_item: bool,
    #[arg(long)]
    pub json: Option<PathBuf>,
    #[arg(long)]
    pub svg: Option<PathBuf>,
}

fn parse_process(text: &str) -> Result<(String, u32)> {
    let (kind, pid) = text.split_once('=').context("expected KIND=PID")?;
    Ok((kind.to_owned(), pid.parse()?))
}

fn parse_launcher(text: &str) -> Result<Launcher> {
    let (name, program) = text.split_once('=').context("expected NAME=PROGRAM")?;
    Ok(Launcher { region_name: name.to_owned(), program: program.into() })
}

impl Args {
    pub fn selects(&self, selection: Selection) -> bool {
        match self.only_put_item {
            true => selection == Selection::Put,
            false => self.only.is_empty() || self.only.contains(&selection),
        }
    }

    /// Breakwater is the first.
    pub fn servers(&self) -> Result<Vec<Server>> {
        let key = access_key(&self.credentials, &self.region)?;
        let mut servers =
            vec![Server::new(Product::Breakwater, self.breakwater, key, self.pids.clone(), self.launcher.clone())];
        if let (Some(address), Some(credentials)) = (self.previous, &self.previous_credentials) {
            let (key, pids) = (access_key(credentials, &self.region)?, self.previous_pids.clone());
            servers.push(Server::new(Product::Previous, address, key, pids, self.previous_launcher.clone()));
        }
        let peers =
            [(Product::Dynalite, self.dynalite), (Product::Etcd, self.etcd), (Product::MiniStack, self.ministack)];
        for (product, address) in peers {
            let Some(address) = address else { continue };
            // The peers don't verify signatures.
            let key = AccessKey { id: "bench".to_owned(), secret: "bench".to_owned(), region: self.region.clone() };
            let pids = self.peer_pids.iter().filter(|(peer, _)| peer == product.name()).cloned().collect();
            servers.push(Server::new(product, address, key, pids, None));
        }
        Ok(servers)
    }
}
