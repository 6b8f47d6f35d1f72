//! `scripts/bench messages`: benchmarks SQS, alternating with single-process emulators, and PutLogEvents.

use anyhow::{Context, Result, ensure};
use breakwater_benchmarks::access_key;
use breakwater_testkit::client::{AccessKey, Client};
use clap::Parser;
use futures::future::try_join_all;
use serde_json::{Value, json};
use std::cell::RefCell;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

const TIMEOUT: Duration = Duration::from_secs(120);
/// A slow server's receives and deletions end early, and their rates count what was done.
const PHASE_TIME_MAX: Duration = Duration::from_secs(3);
const BODY_BYTES: usize = 256;

#[derive(Parser)]
#[command(about = "Sends, receives and deletes messages, in turns with moto and MiniStack")]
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
    /// The messages of a round.
    #[arg(long, default_value_t = 2_000)]
    messages: usize,
    #[arg(long, default_value_t = 3)]
    rounds: usize,
    #[arg(long, default_value_t = 32)]
    connections: usize,
}

async fn sqs(client: &mut Client, operation: &str, request: Value) -> Result<Value> {
    let response = client.json_1_0(&format!("AmazonSQS.{operation}"), request.to_string().as_bytes()).await?;
    ensure!(response.status == 200, "{operation}: {}", String::from_utf8_lossy(&response.body));
    // Some servers respond to a deletion without a body.
    let response: Value = serde_json::from_slice(&response.body).unwrap_or_default();
    ensure!(response["Failed"][0].is_null(), "{operation}: {response}");
    Ok(response)
}

async fn create_queue(client: &mut Client) -> Result<Value> {
    let request = json!({"QueueName": rand::random::<u64>().to_string(), "Attributes": {"VisibilityTimeout": "600"}});
    Ok(sqs(client, "CreateQueue", request).await?["QueueUrl"].take())
}

/// Shares the requests among the clients, and returns the responses with the seconds that they took.
async fn run_phase(clients: &mut [Client], operation: &str, requests: Vec<Value>) -> Result<(Vec<Value>, f64)> {
    let started = Instant::now();
    let requests = RefCell::new(requests);
    let next = || requests.borrow_mut().pop().filter(|_| started.elapsed() < PHASE_TIME_MAX);
    let work = async |client: &mut Client| {
        let mut responses = Vec::new();
        while let Some(request) = next() {
            responses.push(sqs(client, operation, request).await?);
        }
        anyhow::Ok(responses)
    };
    let responses = try_join_all(clients.iter_mut().map(&work)).await?;
    let seconds = started.elapsed().as_secs_f64();
    Ok((responses.concat(), seconds))
}

/// Returns the messages per second that were sent, received and deleted.
async fn run_round(clients: &mut [Client], messages: usize, batch: usize) -> Result<[f64; 3]> {
    let url = create_queue(clients.first_mut().context("there are no connections")?).await?;
    let suffix = if batch == 1 { "" } else { "Batch" };
    let request = |member: &str, values: &[Value]| {
        let entries = values.iter().enumerate().map(|(id, value)| json!({"Id": id.to_string(), member: value}));
        match batch {
            1 => json!({"QueueUrl": url, member: values[0]}),
            _ => json!({"QueueUrl": url, "Entries": entries.collect::<Value>()}),
        }
    };
    let sends = vec![request("MessageBody", &vec!["m".repeat(BODY_BYTES).into(); batch]); messages / batch];
    let (sent, send_s) = run_phase(clients, &format!("SendMessage{suffix}"), sends).await?;
    let receives = vec![json!({"QueueUrl": url, "MaxNumberOfMessages": batch}); sent.len()];
    let (received, receive_s) = run_phase(clients, "ReceiveMessage", receives).await?;
    let received = received.iter().filter_map(|response| response["Messages"].as_array()).flatten();
    let handles = Vec::from_iter(received.map(|message| message["ReceiptHandle"].clone()));
    let deletions = handles.chunks_exact(batch).map(|handles| request("ReceiptHandle", handles)).collect();
    let (deleted, delete_s) = run_phase(clients, &format!("DeleteMessage{suffix}"), deletions).await?;
    sqs(&mut clients[0], "DeleteQueue", json!({"QueueUrl": url})).await?;
    let phases = [(sent.len() * batch, send_s), (handles.len(), receive_s), (deleted.len() * batch, delete_s)];
    Ok(phases.map(|(messages, seconds)| messages as f64 / seconds))
}

fn median(mut values: Vec<f64>) -> f64 {
    values.sort_by(f64::total_cmp);
    values.get(values.len() / 2).copied().unwrap_or(f64::NAN)
}

/// Returns the median time from the start of a send to the response of a long poll.
async fn delivery_ms(address: SocketAddr, key: &AccessKey) -> Result<f64> {
    let [mut sender, mut receiver] = [(); 2].map(|()| Client::of(address, key.clone(), "sqs", TIMEOUT));
    let url = create_queue(&mut sender).await?;
    let mut times_ms = Vec::new();
    for _ in 0..200 {
        let receive = async {
            let response =
                sqs(&mut receiver, "ReceiveMessage", json!({"QueueUrl": url, "WaitTimeSeconds": 20})).await?;
            ensure!(response["Messages"][0].is_object(), "the long poll returned no message");
            Ok(Instant::now())
        };
        let send = async {
            tokio::time::sleep(Duration::from_millis(20)).await;
            let started = Instant::now();
            sqs(&mut sender, "SendMessage", json!({"QueueUrl": url, "MessageBody": "m"})).await.map(|_| started)
        };
        let (received, started) = futures::future::try_join(receive, send).await?;
        times_ms.push((received - started).as_secs_f64() * 1_000.0);
    }
    Ok(median(times_ms))
}

async fn logs(client: &mut Client, operation: &str, request: &str) -> Result<()> {
    let response = client.json(&format!("Logs_20140328.{operation}"), request.as_bytes()).await?;
    ensure!(response.status == 200, "{operation}: {}", String::from_utf8_lossy(&response.body));
    Ok(())
}

/// Returns the megabytes of messages per second that eight writers store, in batches of 1,000 lines of an access log.
async fn log_megabytes_per_s(address: SocketAddr, key: &AccessKey) -> Result<f64> {
    let connect = || Client::of(address, key.clone(), "logs", TIMEOUT);
    let mut request = json!({"logGroupName": rand::random::<u64>().to_string()});
    logs(&mut connect(), "CreateLogGroup", &request.to_string()).await?;
    request["logStreamName"] = "access".into();
    logs(&mut connect(), "CreateLogStream", &request.to_string()).await?;
    let line = |_| {
        let [id, session] = rand::random::<[u128; 2]>();
        format!(
            "level=info request={id:032x} session={session:032x} method=GET path=/orders/{} status=200 \
             agent=Mozilla/5.0 (X11; Linux x86_64) message=request completed",
            rand::random::<u32>()
        )
    };
    let lines = Vec::from_iter((0..1_000).map(line));
    let unix_ms = SystemTime::now().duration_since(UNIX_EPOCH)?.as_secs() * 1_000;
    request["logEvents"] = lines.iter().map(|line| json!({"timestamp": unix_ms, "message": line})).collect();
    let request = request.to_string();
    let started = Instant::now();
    let write = async || {
        let mut client = connect();
        let mut batches = 0;
        while started.elapsed() < Duration::from_secs(10) {
            logs(&mut client, "PutLogEvents", &request).await?;
            batches += 1;
        }
        anyhow::Ok(batches)
    };
    let batches: usize = try_join_all((0..8).map(|_| write())).await?.iter().sum();
    Ok((batches * lines.concat().len()) as f64 / 1e6 / started.elapsed().as_secs_f64())
}

// One thread: the servers need the other cores.
#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let args = Args::parse();
    let key = access_key(&args.credentials, "us-east-1")?;
    let servers = [("breakwater", Some(args.breakwater)), ("moto", args.moto), ("ministack", args.ministack)];
    let servers = Vec::from_iter(servers.into_iter().filter_map(|(name, address)| Some((name, address?))));
    println!("| work | batch | server | messages per second | ours / theirs |");
    println!("| --- | --- | --- | --- | --- |");
    for batch in [1, 10] {
        let mut rounds = vec![Vec::new(); servers.len()];
        for _ in 0..args.rounds {
            for ((name, address), rounds) in servers.iter().zip(&mut rounds) {
                let connect = |_| Client::of(*address, key.clone(), "sqs", TIMEOUT);
                let mut clients = Vec::from_iter((0..args.connections).map(connect));
                rounds.push(run_round(&mut clients, args.messages, batch).await.context(*name)?);
            }
        }
        for (phase, work) in ["send", "receive", "delete"].into_iter().enumerate() {
            let rate = |server: usize| median(rounds[server].iter().map(|rates| rates[phase]).collect());
            for (server, (name, _)) in servers.iter().enumerate() {
                println!("| {work} | {batch} | {name} | {:.0} | {:.1} |", rate(server), rate(0) / rate(server));
            }
        }
    }
    println!("from a send to a waiting receiver: {:.1} ms", delivery_ms(args.breakwater, &key).await?);
    println!("log events: {:.1} MB/s", log_megabytes_per_s(args.breakwater, &key).await?);
    Ok(())
}
