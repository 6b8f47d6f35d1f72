//! The instance metadata service.

use crate::host::{Host, RunningInstance};
use std::sync::Arc;

#[derive(Default)]
pub struct State {}

/// Serves HTTP on a connection that an instance made to `METADATA_ADDRESS`.
pub async fn serve(_host: Arc<Host>, _instance: RunningInstance, _stream: tokio::net::TcpStream) {}
