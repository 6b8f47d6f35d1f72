//! How EC2's operations are declared.
//!
//! EC2 has its own adapter, because authorization depends on stored records, and because most operations share
//! `DryRun`, `ClientToken`, `TagSpecifications`, `Filters`, `MaxResults` and `NextToken`. The adapter reads those
//! members, so requests don't list them.

mod listing;

use crate::client_tokens::ClientToken;
use crate::context::Context;
use crate::errors::{invalid_value, unauthorized};
use crate::filters::Filter;
use crate::instances::profiles;
use crate::kinds::Kind;
use crate::new_ids::{self, StaleView};
use crate::store::Store;
use crate::{admission, networks, tags};
use aws_lc_rs::digest::{SHA256, digest};
use breakwater_audit::outbox;
use breakwater_aws::{
    Access, Arn, AwsError, Call, ConditionKeys, Decisions, EnforcedRules, Operation, OperationEntry, Part, Plane,
};
use breakwater_build::boxed;
use breakwater_resources::{Action, Names, Tag, Tags, request_tags, resource_tags};
use serde::Deserialize;
use serde::de::{DeserializeOwned, Deserializer, Error as _};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::marker::PhantomData;
use std::sync::Arc;

const RESOURCES_MAX: usize = 1_000;
const CREATE_TAGS: &str = "ec2:CreateTags";
const OWN_TAG_KEY: &str = "ec2:ResourceTag/${TagKey}";

/// An operation. [`ec2_operation!`](crate::ec2_operation) writes the items that have no default, and [`entry`] lists it.
pub trait Ec2Operation: 'static {
    type Request: DeserializeOwned + Send + Sync + 'static;
    const NAME: &'static str;
    const ACCESS: Access;
    /// The kind of existing resource that it mainly acts on. None for Describe operations, whose resource is `*`.
    const KIND: Option<Kind>;
    /// The kinds that it creates. The caller needs the action on `KIND/*` of each, and `TagSpecifications` may name them.
    const CREATES: &'static [Kind] = &[];
    /// The keys that [`Target::with`] sets. Those of tags are added.
    const CONDITION_KEYS: &'static [&'static str] = &[];
    /// The actions that [`Target::other`] names.
    const FURTHER_ACTIONS: &'static [&'static str] = &[];

    /// Everything that the caller needs permission for. A target of a created kind replaces the default for that kind.
    /// It runs before authorization, so it must not fail because a resource is missing.
    fn targets(_store: &Store<'_>, _request: &Self::Request) -> Result<Vec<Target>, AwsError> {
        Ok(Vec::new())
    }

    /// Completes the request from stored records, before [`Self::targets`]. `members` is the request as it was sent.
    /// Returns the completed members, whose `TagSpecifications` then apply. An error is returned after authorization.
    fn expand(_store: &Store<'_>, _request: &mut Self::Request, _members: &Value) -> Result<Option<Value>, AwsError> {
        Ok(None)
    }

    /// Fails a dry run whose targets were incomplete, because a resource that it names is missing or invalid.
    fn check_dry_run(_store: &Store<'_>, _request: &Self::Request) -> Result<(), AwsError> {
        Ok(())
    }

    fn handle(op: &Invocation<'_>, request: &Self::Request) -> impl Future<Output = Result<Value, AwsError>> + Send;
}

/// Writes the required items of an [`Ec2Operation`]. With `KIND => field`, the only target is the resource whose id is
/// in that field of the request.
#[macro_export]
macro_rules! ec2_operation {
    ($name:ident, $request:ty, $access:ident $(, $kind:expr $(=> $field:ident)?)?) => {
        type Request = $request;
        const NAME: &'static str = stringify!($name);
        const ACCESS: breakwater_aws::Access = breakwater_aws::Access::$access;
        const KIND: Option<$crate::kinds::Kind> = [$(Some($kind),)? None][0];
        $($(
            fn targets(
                _: &$crate::store::Store<'_>,
                request: &$request,
            ) -> Result<Vec<$crate::operation::Target>, breakwater_aws::AwsError> {
                Ok(vec![$crate::operation::Target::of($kind, &request.$field)])
            }
        )?)?
    };
}

/// Writes an operation's `CONDITION_KEYS` as the union of several lists.
#[macro_export]
macro_rules! condition_keys {
    ($($keys:expr),+) => {
        const CONDITION_KEYS: &'static [&'static str] = {
            const ALL: &breakwater_resources::Names = &breakwater_resources::Names::EMPTY$(.with_if(true, $keys))+;
            ALL.as_slice()
        };
    };
}

enum Subject {
    /// `name` stands in the ARN, and `id` finds the tags.
    Existing {
        kind: Kind,
        id: String,
        name: String,
        /// Replaces the operation's own action.
        other_action: Option<&'static str>,
    },
    /// The name in its ARN is `*` unless the caller chooses it.
    New(Kind, String),
    Other(&'static str, Arn),
}

/// A resource that a request is authorized on.
pub struct Target {
    subject: Subject,
    keys: Vec<(String, Vec<String>)>,
}

impl Target {
    pub fn of(kind: Kind, id: &str) -> Target {
        Target::named(kind, id, id)
    }

    /// For a resource whose ARN has its name, as a key pair's.
    pub fn named(kind: Kind, id: &str, name: &str) -> Target {
        Target {
            subject: Subject::Existing { kind, id: id.to_owned(), name: name.to_owned(), other_action: None },
            keys: Vec::new(),
        }
    }

    pub fn created(kind: Kind) -> Target {
        Target::created_named(kind, "*")
    }

    pub fn created_named(kind: Kind, name: &str) -> Target {
        Target { subject: Subject::New(kind, name.to_owned()), keys: Vec::new() }
    }

    /// Another action that the request needs, as `iam:PassRole`.
    pub fn other(action: &'static str, resource: Arn) -> Target {
        Target { subject: Subject::Other(action, resource), keys: Vec::new() }
    }

    /// Requires another action on an existing resource, with that resource's tags.
    pub fn for_action(mut self, action: &'static str) -> Target {
        if let Subject::Existing { other_action, .. } = &mut self.subject {
            *other_action = Some(action);
        }
        self
    }

    pub fn existing_kind(&self) -> Option<Kind> {
        match self.subject {
            Subject::Existing { kind, .. } => Some(kind),
            Subject::New(..) | Subject::Other(..) => None,
        }
    }

    /// Sets a condition key for this resource.
    pub fn with(self, key: impl Into<String>, value: impl ToString) -> Target {
        self.with_many(key, vec![value.to_string()])
    }

    pub fn with_many(mut self, key: impl Into<String>, values: Vec<String>) -> Target {
        self.keys.push((key.into(), values));
        self
    }
}

/// The response of an operation that returns nothing else.
pub fn done() -> Value {
    json!({})
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct TagSpecification {
    #[serde(default)]
    resource_type: String,
    #[serde(default)]
    tags: Vec<Tag>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct CommonMembers {
    #[serde(default)]
    dry_run: bool,
    client_token: Option<String>,
    #[serde(default)]
    tag_specifications: Vec<TagSpecification>,
    #[serde(default, alias = "Filter")]
    filters: Vec<Filter>,
    max_results: Option<i64>,
    next_token: Option<String>,
}

impl CommonMembers {
    fn tags_for(&self, kind: Kind) -> Vec<Tag> {
        let specifications = self.tag_specifications.iter().filter(|one| one.resource_type == kind.word);
        // Of two tags with one key the later is stored, so policies must see that one.
        let by_key: BTreeMap<_, _> = specifications.flat_map(|one| &one.tags).map(|tag| (&tag.key, tag)).collect();
        by_key.into_values().cloned().collect()
    }

    fn new_tags(&self, call: &Call, creates: &[Kind]) -> Result<BTreeMap<&'static str, Tags>, AwsError> {
        let is_created = |word: &str| creates.iter().any(|kind| kind.word == word);
        if let Some(other) = self.tag_specifications.iter().find(|one| !is_created(&one.resource_type)) {
            let word = &other.resource_type;
            return Err(invalid_value(format!("'{word}' is not a valid taggable resource type for this operation.")));
        }
        let tags_of = |kind: Kind| tags::added(call, tags::of_stack(call, kind, creates), &self.tags_for(kind));
        creates.iter().map(|kind| Ok((kind.word, tags_of(*kind)?))).collect()
    }
}

/// One authorized call of an operation.
pub struct Invocation<'a> {
    pub ctx: &'a Arc<Context>,
    pub call: &'a Call,
    /// The operation's.
    name: &'static str,
    common: &'a CommonMembers,
    new_tags: BTreeMap<&'static str, Tags>,
    token: Option<ClientToken>,
    stale_view: StaleView,
    /// None unless the account enforces rules on the operation.
    pub(crate) rules: Option<Box<dyn EnforcedRules>>,
}

type Change<'c> = dyn Fn(&mut Store<'_>) -> Result<Value, AwsError> + Send + Sync + 'c;

impl<'a> Invocation<'a> {
    pub fn client_token(&self) -> Option<&str> {
        self.common.client_token.as_deref()
    }

    pub fn filters(&self) -> &[Filter] {
        &self.common.filters
    }

    /// A handler runs for a dry run only to be checked against enforced rules. It must then have no effect.
    pub fn is_dry_run(&self) -> bool {
        self.common.dry_run
    }

    /// Returns a store on which a transaction can run without being committed.
    pub(crate) async fn scratch_store(&self) -> Result<Store<'a>, AwsError> {
        let mut store = self.read().await?;
        store.new_tags.clone_from(&self.new_tags);
        Ok(store)
    }

    pub async fn read(&self) -> Result<Store<'a>, AwsError> {
        self.ctx.read(&self.call.scope.account, self.call.deadline).await
    }

    /// Commits what `change` writes, with the audit event and the client token. `change` returns the response, and runs
    /// again after a concurrent change.
    pub async fn transact(
        &self,
        change: impl Fn(&mut Store<'_>) -> Result<Value, AwsError> + Send + Sync,
    ) -> Result<Value, AwsError> {
        self.commit(&change).await
    }

    #[boxed]
    async fn commit<'c>(&self, change: &Change<'c>) -> Result<Value, AwsError> {
        let call = self.call;
        if let Some(rules) = &self.rules {
            let mut store = self.scratch_store().await?;
            if let Err(error) = change(&mut store) {
                return self.earlier_response().await?.ok_or(error);
            }
            self.admit(&**rules, &store).await?;
        }
        if self.is_dry_run() {
            return Err(admission::dry_run());
        }
        let mut drawn = None;
        let committed = self.ctx.transact(&call.scope.account, call.deadline, |store| {
            store.new_tags.clone_from(&self.new_tags);
            let response = change(store)?;
            drawn = new_ids::delay(store, call, self.name)?;
            if let Some(token) = &self.token {
                store.compares.push(token.is_unused());
                store.ops.push(token.remember(&response, store.now_unix_ms)?);
            }
            store.compares.extend(outbox::no_receipt(call));
            store.ops.extend(outbox::ops(call, &response)?);
            Ok(response)
        });
        match committed.await {
            Ok(response) => {
                outbox::committed(call);
                if let Some((request, delay)) = drawn {
                    self.ctx.platform.delays.log(request, delay);
                }
                Ok(response)
            }
            // A concurrent request with the same token may have won.
            Err(error) => self.earlier_response().await?.ok_or(error),
        }
    }

    async fn earlier_response(&self) -> Result<Option<Value>, AwsError> {
        let Some(token) = &self.token else { return Ok(None) };
        token.earlier_response(&self.ctx.platform.meta, self.call).await
    }
}

/// One action on one resource, with its condition keys.
struct Permission {
    action: &'static str,
    arn: Arn,
    resource_tags: Tags,
    request_tags: Vec<Tag>,
    keys: Vec<(String, Vec<String>)>,
}

impl Permission {
    fn part(&self) -> Part<'_> {
        let conditions = Box::new(|keys: &mut ConditionKeys| {
            resource_tags(keys, &self.resource_tags, Some(OWN_TAG_KEY));
            request_tags(keys, Some(&self.request_tags));
            for (key, values) in &self.keys {
                match &values[..] {
                    [value] if key != "aws:TagKeys" => keys.set(key.clone(), value.as_str()),
                    _ => keys.set_many(key.clone(), values.clone()),
                }
            }
        });
        Part { action: self.action, resource: self.arn.clone(), conditions, policy: None, owner: None }
    }
}

/// `action` is the operation's own.
fn permissions(
    store: &Store<'_>,
    (action, creates): (&'static str, &[Kind]),
    common: &CommonMembers,
    mut targets: Vec<Target>,
) -> Result<Vec<Permission>, AwsError> {
    if targets.len() > RESOURCES_MAX {
        return Err(invalid_value(format!("A request can name at most {RESOURCES_MAX} resources.")));
    }
    for kind in creates {
        if !targets.iter().any(|target| matches!(target.subject, Subject::New(created, _) if created == *kind)) {
            targets.push(Target::created(*kind));
        }
    }
    let plain = |action, arn, mut keys: Vec<(String, Vec<String>)>| {
        keys.push(("ec2:Region".to_owned(), vec![store.scope.region.to_string()]));
        Permission { action, arn, resource_tags: Tags::new(), request_tags: Vec::new(), keys }
    };
    let mut all = Vec::new();
    for Target { subject, mut keys } in targets {
        match subject {
            Subject::Existing { kind, id, name, other_action } => {
                let (action, arn) = (other_action.unwrap_or(action), kind.arn(&store.scope, &name));
                all.push(Permission { resource_tags: store.tags(&id)?, ..plain(action, arn, keys) });
            }
            // AWS authorizes on a new rule only if the request tags it.
            Subject::New(kind @ crate::kinds::SECURITY_GROUP_RULE, _) if common.tags_for(kind).is_empty() => {}
            Subject::New(kind, name) => {
                let (arn, request_tags) = (kind.arn(&store.scope, &name), common.tags_for(kind));
                all.push(Permission { request_tags: request_tags.clone(), ..plain(action, arn.clone(), keys.clone()) });
                if !request_tags.is_empty() {
                    keys.push(("ec2:CreateAction".to_owned(), vec![action.trim_start_matches("ec2:").to_owned()]));
                    all.push(Permission { request_tags, ..plain(CREATE_TAGS, arn, keys) });
                }
            }
            Subject::Other(action, arn) => all.push(plain(action, arn, keys)),
        }
    }
    if !all.iter().any(|permission| permission.action == action) {
        all.push(plain(action, Arn::any(), Vec::new()));
    }
    Ok(all)
}

struct Prepared<R> {
    request: R,
    common: CommonMembers,
    /// Distinguishes a retry from another request with the same client token.
    digest: Vec<u8>,
    members: Value,
    permissions: Vec<Permission>,
    stale_view: StaleView,
    /// What was found before authorization, and must not be revealed before it.
    error: Option<AwsError>,
}

impl<'de, R: DeserializeOwned> Deserialize<'de> for Prepared<R> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let members = Value::deserialize(deserializer)?;
        let text = members.to_string();
        Ok(Prepared {
            request: serde_json::from_str(&text).map_err(D::Error::custom)?,
            common: serde_json::from_str(&text).map_err(D::Error::custom)?,
            digest: digest(&SHA256, text.as_bytes()).as_ref().to_vec(),
            members,
            permissions: Vec::new(),
            stale_view: StaleView::default(),
            error: None,
        })
    }
}

/// Returns the operation's line in its module's list.
pub const fn entry<T: Ec2Operation>() -> OperationEntry<Context> {
    let mut entry = breakwater_aws::entry::<Adapter<T>>();
    entry.try_decode = |body| {
        serde_json::from_slice::<CommonMembers>(body)?;
        serde_json::from_slice::<T::Request>(body).map(drop)
    };
    entry
}

struct Adapter<T>(PhantomData<T>);

impl<T: Ec2Operation> Adapter<T> {
    const OWN_ACTION: &'static Action = &Action::new("ec2", T::NAME);
    const CREATES: bool = !T::CREATES.is_empty();
    const KEYS: &'static Names = &Names::EMPTY
        .with_if(Self::CREATES, &["aws:RequestTag/${TagKey}", "aws:TagKeys", "ec2:CreateAction"])
        .with_if(T::KIND.is_some(), &["aws:ResourceTag/${TagKey}", OWN_TAG_KEY])
        .with_if(true, &["ec2:Region"])
        .with_if(true, T::CONDITION_KEYS);
    const ACTIONS: &'static Names =
        &Names::EMPTY.with_if(Self::CREATES, &[CREATE_TAGS]).with_if(true, T::FURTHER_ACTIONS);
}

/// Reads an account's records. Its first call creates its default VPC.
#[boxed]
async fn read_account<'c>(ctx: &'c Context, call: &'c Call) -> Result<Store<'c>, AwsError> {
    let (account, deadline) = (&call.scope.account, call.deadline);
    let store = ctx.read(account, deadline).await?;
    if networks::is_initialized(&store)? {
        return Ok(store);
    }
    ctx.transact(account, deadline, networks::initialize).await?;
    ctx.read(account, deadline).await
}

/// Returns the response instead if the request repeats an earlier one.
#[boxed]
async fn begin<'a>(
    (ctx, call): (&'a Arc<Context>, &'a Call),
    (name, creates): (&'static str, &'static [Kind]),
    (common, digest): (&'a CommonMembers, &'a [u8]),
) -> Result<Result<Invocation<'a>, Value>, AwsError> {
    let new_tags = common.new_tags(call, creates)?;
    let rules = admission::rules(call, name).await?;
    if common.dry_run && rules.is_none() {
        return Err(admission::dry_run());
    }
    let token = common.client_token.as_deref().filter(|token| !token.is_empty() && !common.dry_run);
    let token = token.map(|token| ClientToken::new(call, name, token, digest)).transpose()?;
    let op = Invocation { ctx, call, name, common, new_tags, token, stale_view: StaleView::default(), rules };
    Ok(op.earlier_response().await?.map_or(Ok(op), Err))
}

impl<T: Ec2Operation> Operation for Adapter<T> {
    type Context = Context;
    type Request = Prepared<T::Request>;
    type Response = Value;
    const NAME: &'static str = T::NAME;
    const ACTION: &'static str = Self::OWN_ACTION.as_str();
    const ACCESS: Access = T::ACCESS;
    const PLANE: Plane = Plane::Control;
    const RESOURCE_TYPE: &'static str = match (T::KIND, T::CREATES) {
        (Some(kind), _) | (None, &[kind, ..]) => kind.word,
        (None, []) => "*",
    };
    const CONDITION_KEYS: &'static [&'static str] = Self::KEYS.as_slice();
    const FURTHER_ACTIONS: &'static [&'static str] = Self::ACTIONS.as_slice();

    async fn prepare(ctx: &Arc<Context>, call: &Call, prepared: &mut Self::Request) -> Result<(), AwsError> {
        let store = read_account(ctx, call).await?;
        match T::expand(&store, &mut prepared.request, &prepared.members) {
            Ok(None) => {}
            Ok(Some(members)) => {
                prepared.common = CommonMembers::deserialize(&members).map_err(AwsError::internal)?;
                prepared.members = members;
            }
            Err(error) => prepared.error = Some(error),
        }
        let pending_profile = profiles::await_latest(ctx, call, &prepared.members).await?;
        prepared.stale_view = StaleView::draw(&store, call, T::NAME, T::ACCESS);
        if prepared.error.is_none() {
            prepared.error = pending_profile.or_else(|| prepared.stale_view.not_found_in(&prepared.members));
        }
        let targets = T::targets(&store, &prepared.request)?;
        if prepared.common.dry_run && prepared.error.is_none() {
            prepared.error = T::check_dry_run(&store, &prepared.request).err();
        }
        prepared.permissions = permissions(&store, (Self::ACTION, T::CREATES), &prepared.common, targets)?;
        Ok(())
    }

    /// Every resource is a part, because each has its own condition keys.
    fn resources(_ctx: &Context, _call: &Call, _prepared: &Self::Request) -> Vec<Arn> {
        Vec::new()
    }

    fn parts<'r>(_ctx: &Context, _call: &Call, prepared: &'r Self::Request) -> Vec<Part<'r>> {
        prepared.permissions.iter().map(Permission::part).collect()
    }

    fn decided(_prepared: &mut Self::Request, decisions: Decisions) -> Result<(), AwsError> {
        decisions.into_iter().collect::<Result<(), _>>().map_err(unauthorized)
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, prepared: Self::Request) -> Result<Value, AwsError> {
        match (begin((ctx, call), (T::NAME, T::CREATES), (&prepared.common, &prepared.digest)).await, prepared.error) {
            (Ok(Err(earlier_response)), _) => Ok(earlier_response),
            (_, Some(error)) | (Err(error), None) => Err(error),
            (Ok(Ok(mut op)), None) => {
                op.stale_view = prepared.stale_view;
                let result = T::handle(&op, &prepared.request).await;
                if op.is_dry_run() { Err(admission::end_dry_run(result)) } else { result }
            }
        }
    }
}
