//! GetAccessKeyLastUsed.

use crate::prelude::*;
use crate::secrets;

pub struct GetAccessKeyLastUsed;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Request {
    access_key_id: Option<String>,
}

/// Whose key it is, as this node has heard.
fn owner(ctx: &Context, call: &Call, id: &str) -> Option<User> {
    let users = ctx.mirror.scan_prefix(&store::prefix(call, Kind::User));
    let mut users = users.iter().filter_map(|entry| records::read::<User>(&entry.value).ok());
    users.find(|user| user.access_keys.iter().any(|key| key.id == id))
}

/// The root user's keys don't exist for other callers.
async fn is_root_users_own(ctx: &Context, call: &Call, id: &str) -> Result<bool, AwsError> {
    Ok(root_user::is_meant(&call.principal.identity, None)
        && root_user::get(ctx, call).await?.record.access_keys.iter().any(|key| key.id == id))
}

impl Operation for GetAccessKeyLastUsed {
    type Context = Context;
    type Request = Request;
    type Response = Value;
    const NAME: &'static str = "GetAccessKeyLastUsed";
    const ACTION: &'static str = "iam:GetAccessKeyLastUsed";
    const ACCESS: Access = Access::Read;
    const PLANE: Plane = Plane::Control;
    const RESOURCE_TYPE: &'static str = "user";

    fn resources(ctx: &Context, call: &Call, request: &Request) -> Vec<Arn> {
        let user = request.access_key_id.as_deref().and_then(|id| owner(ctx, call, id));
        vec![match user {
            Some(user) => new_arn(call, Kind::User, Some(&user.path), Some(&user.name)),
            None => any_arn(call, "user/"),
        }]
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: Request) -> Result<Value, AwsError> {
        let id = check::required(request.access_key_id.as_deref(), "accessKeyId")?;
        let mut response = match owner(ctx, call, id) {
            Some(user) => json!({"UserName": user.name}),
            None if is_root_users_own(ctx, call, id).await? => json!({}),
            None => return Err(secrets::no_such_key(id)),
        };
        response["AccessKeyLastUsed"] = match ctx.key_last_used(call, id).await? {
            Some(last) => json!({
                "LastUsedDate": shapes::time(last.unix_s), "ServiceName": last.service, "Region": last.region,
            }),
            None => json!({"ServiceName": "N/A", "Region": "N/A"}),
        };
        Ok(response)
    }
}
