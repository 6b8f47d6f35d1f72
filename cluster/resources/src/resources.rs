//! A service's resources in the control store.

use crate::kind::Kind;
use crate::{Change, Store, Versioned};
use breakwater_aws::{AwsError, Call};
use futures::future::BoxFuture;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use std::future::Future;

pub use crate::tags::Tags;

/// A change of a resource's tags.
pub type Edit<'e> = &'e (dyn Fn(&mut Tags) -> Result<(), AwsError> + Sync);

/// A stored record.
pub trait Resource: Serialize + DeserializeOwned + Send + Sync {
    const KIND: Kind;

    fn tags(&mut self) -> &mut Tags;
}

/// What the operations of a service share.
pub trait Resources: Send + Sync + 'static {
    const KINDS: &'static [Kind];

    fn store(&self) -> Store<'_>;

    /// Of the resource with this name or ARN. None where there is none.
    fn tags<'c>(&'c self, call: &'c Call, kind: Kind, named: &'c str) -> BoxFuture<'c, Result<Option<Tags>, AwsError>>;

    fn commit<'p, F>(
        &self,
        call: &Call,
        plan: impl FnMut() -> F + Send,
    ) -> impl Future<Output = Result<Value, AwsError>> + Send
    where
        F: Future<Output = Result<Change<Value>, AwsError>> + Send + 'p,
    {
        async { self.store().commit(call, plan).await.map(|(response, _)| response) }
    }

    fn resource<T: Resource>(
        &self,
        call: &Call,
        named: &str,
    ) -> impl Future<Output = Result<Option<Versioned<T>>, AwsError>> + Send {
        async { self.store().find(call, T::KIND.key(&call.scope, named)).await }
    }

    fn existing<T: Resource>(
        &self,
        call: &Call,
        named: &str,
    ) -> impl Future<Output = Result<Versioned<T>, AwsError>> + Send {
        async { self.resource(call, named).await?.ok_or_else(|| (T::KIND.not_found)(named)) }
    }

    /// Those of the caller's account.
    fn list<T: Resource>(&self, call: &Call) -> impl Future<Output = Result<Vec<T>, AwsError>> + Send {
        async { self.store().all(call, &T::KIND.prefix(&call.scope)).await }
    }

    fn tags_as<T: Resource>(
        &self,
        call: &Call,
        named: &str,
    ) -> impl Future<Output = Result<Option<Tags>, AwsError>> + Send {
        async { Ok(self.resource::<T>(call, named).await?.map(|mut found| std::mem::take(found.record.tags()))) }
    }

    /// Answers with all tags that it has then.
    fn edit_tags<T: Resource>(
        &self,
        call: &Call,
        named: &str,
        edit: Edit<'_>,
    ) -> impl Future<Output = Result<Value, AwsError>> + Send {
        async move {
            self.commit(call, || async {
                let mut found = self.existing::<T>(call, named).await?;
                edit(found.record.tags())?;
                let response = json!({"TagList": listed(found.record.tags())});
                Ok(Change { compares: vec![found.unchanged()], ops: vec![found.put()?], response })
            })
            .await
        }
    }
}

/// As answers have them.
pub fn listed(tags: &Tags) -> Value {
    tags.iter().map(|(key, value)| json!({"Key": key, "Value": value})).collect()
}
