//! Bounds the calls that scans have in progress.
//!
//! A permit is held for one call, and waiting calls are served in order. So accounts take turns, however many calls
//! their scans need.

use crate::prelude::*;
use breakwater_aws::Principal;
use breakwater_resources::{Gateway, RoleRequest, ServiceRequest};
use futures::future::BoxFuture;
use tokio::sync::Semaphore;

pub struct CallLimit {
    gateway: Arc<dyn Gateway>,
    permits: Semaphore,
}

impl CallLimit {
    pub fn new(gateway: Arc<dyn Gateway>, calls_max: usize) -> CallLimit {
        CallLimit { gateway, permits: Semaphore::new(calls_max) }
    }

    fn in_turn<'a, T: 'a>(&'a self, call: BoxFuture<'a, T>) -> BoxFuture<'a, T> {
        Box::pin(async move {
            // The semaphore is never closed.
            let _permit = self.permits.acquire().await;
            call.await
        })
    }
}

impl Gateway for CallLimit {
    fn call(&self, request: ServiceRequest) -> BoxFuture<'_, Result<Value, AwsError>> {
        self.in_turn(self.gateway.call(request))
    }

    fn get_object(&self, request: ServiceRequest, bytes_max: usize) -> BoxFuture<'_, Result<Vec<u8>, AwsError>> {
        self.in_turn(self.gateway.get_object(request, bytes_max))
    }

    fn put_object(&self, request: ServiceRequest, contents: Vec<u8>) -> BoxFuture<'_, Result<(), AwsError>> {
        self.in_turn(self.gateway.put_object(request, contents))
    }

    fn assume(&self, service: &'static str, role: RoleRequest) -> BoxFuture<'_, Result<Arc<Principal>, AwsError>> {
        self.in_turn(self.gateway.assume(service, role))
    }
}
