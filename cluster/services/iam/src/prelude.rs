//! Imports that all IAM operations share.

pub use super::account::room_for;
pub use super::attach::Attach;
pub use super::check::{self, Tag};
pub use super::policies::DOCUMENT_MAX;
pub(crate) use super::root_user::{self, Owner};
pub use super::shapes::{self, key_id, unique_id};
pub use super::store::{self, Change, Context, put};
pub use super::{any_arn, errors, mfa, named_or_self, new_arn, user_or_caller};
pub use breakwater_aws::query::from_text;
pub use breakwater_aws::{Access, Arn, AwsError, Call, ConditionKeys, Operation, Plane};
pub use breakwater_guard::providers::{OidcProvider, SamlProvider};
pub use breakwater_guard::records::{
    self, AccessKey, Group, InstanceProfile, Kind, ManagedPolicy, MfaDevice, Policies, PolicyVersion, Role, User,
};
pub use breakwater_guard::{aws_managed, aws_managed_all};
pub use breakwater_meta::{Compare, Op};
pub use serde::{Deserialize, Serialize};
pub use serde_json::{Value, json};
pub use std::collections::{BTreeMap, BTreeSet};
pub use std::marker::PhantomData;
pub use std::sync::Arc;
