//! A client of etcd's gRPC API. A Put stands for PutItem and UpdateItem, and a linearizable Range for GetItem.

use crate::server::REQUEST_TIMEOUT;
use crate::tables::Table;
use crate::workload::{VALUE_BYTES, numbered};
use anyhow::Result;
use futures::future::try_join_all;
use http::uri::PathAndQuery;
use prost::bytes::Bytes;
use std::net::SocketAddr;
use tonic::transport::{Channel, Endpoint};
use tonic_prost::ProstCodec;

const LOADERS: u64 = 64;
static VALUE: [u8; VALUE_BYTES] = [b'x'; VALUE_BYTES];

/// A `PutRequest`, or without a value a `RangeRequest`: both have the key as their first field.
#[derive(Clone, PartialEq, prost::Message)]
struct Request {
    #[prost(string, tag = "1")]
    key: String,
    #[prost(bytes = "bytes", tag = "2")]
    value: Bytes,
}

/// The fields of responses are skipped.
#[derive(Clone, PartialEq, prost::Message)]
struct Response {}

pub struct Client(tonic::client::Grpc<Channel>);

impl Client {
    pub async fn connect(address: SocketAddr) -> Result<Client> {
        let channel = Endpoint::from_shared(format!("http://{address}"))?.timeout(REQUEST_TIMEOUT).connect().await?;
        Ok(Client(tonic::client::Grpc::new(channel)))
    }

    pub async fn put(&mut self, n: u64) -> Result<()> {
        self.call("/etcdserverpb.KV/Put", n, Bytes::from_static(&VALUE)).await
    }

    pub async fn get(&mut self, n: u64) -> Result<()> {
        self.call("/etcdserverpb.KV/Range", n, Bytes::new()).await
    }

    async fn call(&mut self, path: &'static str, n: u64, value: Bytes) -> Result<()> {
        self.0.ready().await?;
        let request = tonic::Request::new(Request { key: numbered("key", n % Table::Plain.keys()), value });
        self.0.unary(request, PathAndQuery::from_static(path), ProstCodec::<Request, Response>::default()).await?;
        Ok(())
    }
}

/// Writes every key once.
pub async fn load(address: SocketAddr) -> Result<()> {
    let loaders = (0..LOADERS).map(|first| async move {
        let mut client = Client::connect(address).await?;
        for n in (first..Table::Plain.keys()).step_by(LOADERS as usize) {
            client.put(n).await?;
        }
        anyhow::Ok(())
    });
    try_join_all(loaders).await.map(drop)
}
