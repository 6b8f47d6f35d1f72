//! The root user's password, access keys and MFA devices. An IAM user has these on the user's own page.

use super::user::{access_keys, done_notice, mfa_devices};
use super::*;
use breakwater_iam::root_user;
use layout::{part, time};

/// The name that AWS gives a root user's first device.
const DEVICE_NAME: &str = "root-account-mfa-device";

/// Whether a form's user is the root user, who is signed in.
pub fn is_root(visitor: &Visitor<'_>, user: &str) -> bool {
    visitor.session.person.user.is_none() && user == root_user::NAME
}

/// Returns the page, below [`PATH`], that has a user's credentials.
pub fn page_of(visitor: &Visitor<'_>, user: &str) -> String {
    match is_root(visitor, user) {
        true => "credentials".to_owned(),
        false => format!("user?name={}", breakwater_iam::shapes::encoded(user)),
    }
}

/// Redirects to that page, with a notice for `session`.
pub fn back(visitor: &Visitor<'_>, session: &crate::session::Session, user: &str, done: &str) -> Reply {
    let (page, mark) = (page_of(visitor, user), visitor.console.mark(session, done));
    let separator = if page.contains('?') { '&' } else { '?' };
    Reply::go(&format!("{page}{separator}done={done}&mark={mark}"))
}

pub async fn show(visitor: &Visitor<'_>) -> Reply {
    match &visitor.session.person.user {
        Some(user) => Reply::go(&page_of(visitor, user)),
        None => render(visitor, StatusCode::OK, done_notice(visitor)).await,
    }
}

pub async fn render(visitor: &Visitor<'_>, status: StatusCode, notice: Option<Notice>) -> Reply {
    let (user, keys, devices) = futures::join!(
        visitor.call("iam", "GetUser", json!({})),
        visitor.call("iam", "ListAccessKeys", json!({})),
        visitor.call("iam", "ListMFADevices", json!({})),
    );
    let content = html! {
        (part("Root user", user.map(|response| password(&response["User"]))))
        (part("MFA devices", devices.map(|response| mfa_devices(visitor, root_user::NAME, DEVICE_NAME, &response))))
        (part("Access keys", keys.map(|response| html! {
            p { "No policy limits an access key of the root user. Prefer the key of an IAM user." }
            (access_keys(visitor, root_user::NAME, &response))
        })))
    };
    Reply::page(status, layout::page(visitor, "Security credentials", "identity", notice.as_ref(), &content))
}

fn password(user: &Value) -> Markup {
    html! {
        dl {
            dt { "ARN" } dd { code { (text(user, "Arn")) } }
            dt { "Last signed in" } dd { (time(text(user, "PasswordLastUsed"))) }
        }
        p.more { a href={(PATH) "/password"} { "Change password" } }
    }
}
