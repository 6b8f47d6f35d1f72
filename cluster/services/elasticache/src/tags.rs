//! The authorization of changes to tags. A member of a replication group has the tags of the group.

use crate::kinds::OWNING_GROUP;
use crate::prelude::*;
use std::marker::PhantomData;

/// An operation that changes tags. On a member it changes the group's, so it must be allowed on the group too.
pub struct WithOwningGroup<T>(PhantomData<T>);

impl<T: ResourceOperation<Context = Context>> ResourceOperation for WithOwningGroup<T> {
    type Context = Context;
    type Request = T::Request;
    const NAME: &'static str = T::NAME;
    const ACCESS: Access = T::ACCESS;
    const KIND: Option<ResourceKind> = T::KIND;
    const OTHER_KINDS: &'static [ResourceKind] = T::OTHER_KINDS;
    const TAGS: RequestTags<T::Request> = T::TAGS;

    fn resources(request: &T::Request) -> Result<Vec<(ResourceKind, &str)>, AwsError> {
        let mut resources = T::resources(request)?;
        if let [(kind, name)] = resources[..]
            && kind == CLUSTER
        {
            resources.push((OWNING_GROUP, name));
        }
        Ok(resources)
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: T::Request) -> Result<Value, AwsError> {
        T::handle(ctx, call, request).await
    }
}
