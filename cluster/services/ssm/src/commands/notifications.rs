//! Notifications to SNS. Each is stored together with the change that it reports, and published at least once.

use super::describe::iso_time;
use super::events;
use super::records::{self, Command, Event, NOTIFICATIONS};
use super::status::Status;
use crate::prelude::*;
use breakwater_meta::Op;
use breakwater_resources::{Client, Delivered, Delivery, Envelope, Outbox, RoleRequest, Versioned};
use breakwater_types::AccountId;

#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct NotificationConfig {
    notification_arn: String,
    notification_events: Vec<String>,
    notification_type: Option<String>,
}

impl NotificationConfig {
    fn wants(&self, is_invocation: bool, status: Status) -> bool {
        let events = &self.notification_events;
        (self.notification_type.as_deref() == Some("Invocation")) == is_invocation
            && (events.is_empty() || events.iter().any(|event| event == "All" || event == status.name))
    }
}

/// Returns the member `NotificationConfig` of a response.
pub fn describe(config: Option<&NotificationConfig>) -> Value {
    match config {
        None => json!({"NotificationArn": "", "NotificationEvents": []}),
        Some(config) => json!({
            "NotificationArn": config.notification_arn,
            "NotificationEvents": config.notification_events,
            "NotificationType": config.notification_type.as_deref().unwrap_or("Command"),
        }),
    }
}

async fn assume(ctx: &Context, scope: &Scope, role_arn: &str) -> Result<Client, AwsError> {
    let role = RoleRequest {
        scope: scope.clone(),
        role_arn: role_arn.to_owned(),
        session_name: "RunCommandNotifications".to_owned(),
        source_arn: Arn::new(scope, "ssm", "*").to_string(),
        is_service_linked: false,
    };
    ctx.clients.as_role(role).await
}

/// Checks the members of SendCommand, and returns the configuration unless it is empty.
pub async fn validate(
    ctx: &Context,
    scope: &Scope,
    role_arn: &str,
    config: Option<NotificationConfig>,
) -> Result<Option<NotificationConfig>, AwsError> {
    let config = config.filter(|config| !config.notification_arn.is_empty() || !config.notification_events.is_empty());
    let Some(config) = config else { return Ok(None) };
    let arn = &config.notification_arn;
    if !arn.starts_with("arn:aws:sns:") || arn.split(':').count() != 6 || arn.len() > 2_048 {
        return Err(AwsError::client("InvalidNotificationConfig", "NotificationArn must be the ARN of an SNS topic."));
    }
    if role_arn.is_empty() {
        return Err(AwsError::client("InvalidRole", "Notifications need a ServiceRoleArn."));
    }
    match assume(ctx, scope, role_arn).await {
        Ok(_) => Ok(Some(config)),
        Err(error) if error.status >= 500 => Err(error),
        Err(_) => {
            let message = format!("The role {role_arn} doesn't exist, or doesn't trust ssm.amazonaws.com.");
            Err(AwsError::client("InvalidRole", message))
        }
    }
}

#[derive(Serialize, Deserialize)]
pub struct Notification {
    account: AccountId,
    role_arn: String,
    topic_arn: String,
    message: String,
    unix_ms: i64,
}

/// `node_id` is that of the invocation, or None for the command as a whole.
fn plan(command: &Command, node_id: Option<&str>, status: Status, unix_ms: i64) -> Result<Option<Op>, AwsError> {
    let Some(config) = command.notification.as_ref().filter(|config| config.wants(node_id.is_some(), status)) else {
        return Ok(None);
    };
    let mut message = json!({
        "commandId": command.id,
        "documentName": command.document_name,
        "requestedDateTime": iso_time(command.requested_unix_ms),
        "status": status.name,
        "eventTime": iso_time(unix_ms),
    });
    if let Some(node_id) = node_id {
        message["instanceId"] = json!(node_id);
        message["detailedStatus"] = json!(status.details);
    } else {
        message["instanceIds"] = json!(command.instance_ids);
        message["expiresAfter"] = json!(iso_time(command.expires_unix_ms));
        message["outputS3BucketName"] = json!(command.bucket);
        message["outputS3KeyPrefix"] = json!(command.key_prefix);
    }
    let notification = Notification {
        account: command.account.clone(),
        role_arn: command.service_role.clone(),
        topic_arn: config.notification_arn.clone(),
        message: message.to_string(),
        unix_ms,
    };
    // In key order, a start comes before its end.
    let name = format!("{}/{}/{}", command.id, node_id.unwrap_or("command"), u8::from(status.has_ended));
    put(records::key(NOTIFICATIONS, &command.account, &name), &notification).map(Some)
}

/// Like [`of_invocation`], it also returns the event for EventBridge.
pub fn of_command(ctx: &Context, command: &Command, status: Status, unix_ms: i64) -> Result<Vec<Op>, AwsError> {
    let mut ops = events::of_status(ctx, command, None, status);
    ops.extend(plan(command, None, status, unix_ms)?);
    Ok(ops)
}

pub fn of_invocation(ctx: &Context, command: &Command, event: &Event) -> Result<Vec<Op>, AwsError> {
    let mut ops = events::of_status(ctx, command, Some(&event.node_id), event.state.status());
    ops.extend(plan(command, Some(&event.node_id), event.state.status(), event.unix_ms)?);
    Ok(ops)
}

pub struct PublishNotifications(Arc<Context>);

impl PublishNotifications {
    pub fn task(ctx: &Arc<Context>) -> Outbox<PublishNotifications> {
        Outbox::new(&ctx.platform, ctx.commands.running.clone(), PublishNotifications(ctx.clone()))
    }
}

impl Delivery for PublishNotifications {
    const TASK: &'static str = "ssm.publish_command_notifications";
    const FAULT_POINT: &'static str = "task.command_notification";
    const SERVICE: &'static str = "ssm";
    const PREFIX: &'static [u8] = NOTIFICATIONS.as_bytes();
    const SORTS_BY_REVISION: bool = true;
    type Record = Notification;

    fn envelope(&self, Versioned { record, .. }: &Versioned<Notification>) -> Option<Envelope> {
        Some(Envelope {
            account: record.account.clone(),
            lane: record.topic_arn.clone(),
            created_unix_ms: record.unix_ms,
        })
    }

    async fn deliver(&self, batch: &[Versioned<Notification>]) -> Result<Delivered, AwsError> {
        let notification = &batch[0].record;
        let scope = self.0.scope(&notification.account);
        let input = json!({
            "TopicArn": notification.topic_arn,
            "Subject": format!("EC2 Run Command Notification {}", scope.region),
            "Message": notification.message,
        });
        assume(&self.0, &scope, &notification.role_arn).await?.call::<Value>("sns", "Publish", input).await?;
        Ok(Delivered::first(1))
    }
}
