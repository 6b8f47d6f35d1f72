//! `scripts/bench keys`: benchmarks calls of KMS and Secrets Manager, alternating with single-process emulators.

use anyhow::{Context, Result, ensure};
use breakwater_benchmarks::access_key;
use breakwater_testkit::client::{AccessKey, Client};
use clap::Parser;
use serde_json::{Value, json};
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::{Duration, Instant};

#[derive(Parser)]
#[command(about = "GenerateDataKey, Encrypt, Decrypt and GetSecretValue, in turns with moto and MiniStack")]
struct Args {
    /// The region's AWS endpoint.
    #[arg(long)]
    breakwater: SocketAddr,
    #[arg(long)]
    credentials: PathBuf,
    #[arg(long)]
    moto: Option<SocketAddr>,
    #[arg(long)]
    ministack: Option<SocketAddr>,
    #[arg(long, default_value = "us-east-1")]
    region: String,
    #[arg(long, default_value_t = 2)]
    seconds: u64,
    #[arg(long, default_value_t = 7)]
    rounds: usize,
    #[arg(long, default_value_t = 32)]
    connections: usize,
}

/// The service's signing name, and the target.
const WORK: [(&str, &str); 4] = [
    ("kms", "TrentService.GenerateDataKey"),
    ("kms", "TrentService.Encrypt"),
    ("kms", "TrentService.Decrypt"),
    ("secretsmanager", "secretsmanager.GetSecretValue"),
];
const TIMEOUT: Duration = Duration::from_secs(10);

async fn call(client: &mut Client, target: &str, body: &Value) -> Result<Value> {
    let response = client.json(target, body.to_string().as_bytes()).await?;
    ensure!(response.status == 200, "{target}: {}", String::from_utf8_lossy(&response.body));
    serde_json::from_slice(&response.body).context("the response is not JSON")
}

/// Returns the request body for each operation of [`WORK`].
async fn prepare(address: SocketAddr, key: &AccessKey) -> Result<[String; 4]> {
    let mut client = Client::of(address, key.clone(), "kms", TIMEOUT);
    let made = call(&mut client, "TrentService.CreateKey", &json!({})).await?;
    let id = &made["KeyMetadata"]["KeyId"];
    // Most data that is encrypted directly is a 32-byte key.
    let encrypt = json!({"KeyId": id, "Plaintext": "MDEyMzQ1Njc4OTAxMjM0NTY3ODkwMTIzNDU2Nzg5MDE="});
    let sealed = call(&mut client, "TrentService.Encrypt", &encrypt).await?;
    let data_key = json!({"KeyId": id, "KeySpec": "AES_256"});
    let decrypt = json!({"CiphertextBlob": sealed["CiphertextBlob"]});

    let mut client = Client::of(address, key.clone(), "secretsmanager", TIMEOUT);
    let token = format!("{:032x}", rand::random::<u128>());
    let (name, text) = (format!("bench-{token}"), "s".repeat(100));
    let secret = json!({"Name": name, "SecretString": text, "ClientRequestToken": token});
    call(&mut client, "secretsmanager.CreateSecret", &secret).await?;
    let get_secret = json!({"SecretId": name});
    let read = call(&mut client, "secretsmanager.GetSecretValue", &get_secret).await?;
    ensure!(read["SecretString"] == text, "GetSecretValue returned another value");
    Ok([data_key, encrypt, decrypt, get_secret].map(|body| body.to_string()))
}

/// Returns the calls per second, and the median and 99th percentile of latency in milliseconds.
async fn load(address: SocketAddr, key: &AccessKey, work: usize, body: &str, args: &Args) -> Result<[f64; 3]> {
    let (started, duration) = (Instant::now(), Duration::from_secs(args.seconds));
    let (service, target) = WORK[work];
    let connection = |_| {
        let mut client = Client::of(address, key.clone(), service, TIMEOUT);
        let body = body.to_owned();
        tokio::spawn(async move {
            let mut took = Vec::new();
            while started.elapsed() < duration {
                let at = Instant::now();
                if client.json(target, body.as_bytes()).await.is_ok_and(|response| response.status == 200) {
                    took.push(at.elapsed().as_secs_f64() * 1_000.0);
                }
            }
            took
        })
    };
    let tasks: Vec<_> = (0..args.connections).map(connection).collect();
    let mut took = Vec::new();
    for task in tasks {
        took.extend(task.await?);
    }
    took.sort_by(f64::total_cmp);
    let at = |part: f64| took.get((took.len() as f64 * part) as usize).copied().unwrap_or(f64::NAN);
    Ok([took.len() as f64 / started.elapsed().as_secs_f64(), at(0.5), at(0.99)])
}

/// Returns the round with the median rate.
fn median(mut rounds: Vec<[f64; 3]>) -> [f64; 3] {
    rounds.sort_by(|a, b| a[0].total_cmp(&b[0]));
    rounds.get(rounds.len() / 2).copied().unwrap_or([f64::NAN; 3])
}

// One thread: the servers need the other cores.
#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let args = Args::parse();
    let key = access_key(&args.credentials, &args.region)?;
    let mut servers = vec![("breakwater", args.breakwater, prepare(args.breakwater, &key).await?)];
    for (name, address) in [("moto", args.moto), ("ministack", args.ministack)] {
        let Some(address) = address else { continue };
        servers.push((name, address, prepare(address, &key).await.with_context(|| format!("preparing {name}"))?));
    }
    println!("| work | connections | server | per second | p50 ms | p99 ms | ours / theirs |");
    println!("| --- | --- | --- | --- | --- | --- | --- |");
    for (work, (_, target)) in WORK.iter().enumerate() {
        let name = target.rsplit('.').next().unwrap_or(target);
        let mut rounds = vec![Vec::new(); servers.len()];
        for _ in 0..args.rounds {
            for ((_, address, bodies), rounds) in servers.iter().zip(&mut rounds) {
                rounds.push(load(*address, &key, work, &bodies[work], &args).await?);
            }
        }
        let medians: Vec<[f64; 3]> = rounds.into_iter().map(median).collect();
        for ((server, ..), [rate, p50, p99]) in servers.iter().zip(&medians) {
            let ratio = if *server == "breakwater" { String::new() } else { format!("{:.1}", medians[0][0] / rate) };
            println!("| {name} | {} | {server} | {rate:.0} | {p50:.2} | {p99:.2} | {ratio} |", args.connections);
        }
    }
    Ok(())
}
