//! Changes the user's own password. A user who must change it is redirected here from all other pages.

use super::*;
use crate::session::Session;
use breakwater_iam::passwords::login;

fn form(visitor: &Visitor<'_>, status: StatusCode, notice: Option<&Notice>) -> Reply {
    let content = html! {
        div.card {
            @if visitor.session.person.user.is_none() {
                p { "The root user's password is managed by the operator and can't be changed here." }
            } @else {
                form method="post" action={(PATH) "/password"} {
                    (layout::token(visitor))
                    label { "Old password"
                        input type="password" name="old" required maxlength="128" autocomplete="current-password" autofocus; }
                    label { "New password"
                        input type="password" name="new" required maxlength="128" autocomplete="new-password"; }
                    label { "New password, again"
                        input type="password" name="again" required maxlength="128" autocomplete="new-password"; }
                    button { "Change password" }
                }
            }
        }
    };
    Reply::page(status, layout::page(visitor, "Change password", "-", notice, &content))
}

pub fn show(visitor: &Visitor<'_>) -> Reply {
    let words = "You must set a new password to continue.";
    let notice = visitor.must_change_password().then(|| Notice::Failed(words.to_owned()));
    form(visitor, StatusCode::OK, notice.as_ref())
}

pub async fn change(visitor: &Visitor<'_>) -> Reply {
    // The fields are not trimmed, because whitespace may be part of a password.
    let [old, new, again] = ["old", "new", "again"].map(|name| visitor.request.form.get(name).unwrap_or_default());
    if new != again {
        let words = "The new passwords are not the same. Nothing was changed.";
        return form(visitor, StatusCode::BAD_REQUEST, Some(&Notice::Failed(words.to_owned())));
    }
    let request = json!({"OldPassword": old, "NewPassword": new});
    if let Err(e) = visitor.call("iam", "ChangePassword", request).await {
        let status = StatusCode::from_u16(e.status).unwrap_or(StatusCode::BAD_REQUEST);
        return form(visitor, status, Some(&Notice::from(&e)));
    }
    renewed(visitor).await.unwrap_or_else(|e| super::refused::unavailable(&e))
}

/// Changing the password has ended all sessions, including this one, so a new session replaces it.
async fn renewed(visitor: &Visitor<'_>) -> Result<Reply, AwsError> {
    let (console, before) = (visitor.console, &visitor.session);
    let login = console.login(&login::key(&before.person.account, before.person.login_id())).await?;
    let Some(login) = login else { return Ok(Reply::redirect("sign-in?ended=1")) };
    let mut session = Session::begin(before.person.clone(), login.generation, before.mfa_unix_s, before.issued_unix_s);
    // Changing the password must not extend the session.
    session.expires_unix_s = before.expires_unix_s;
    let sealed = console.sealed(&session).ok_or_else(|| AwsError::internal("the console has no cookie key"))?;
    let mark = console.mark(&session, "changed");
    Ok(Reply::redirect(&format!("?done=changed&mark={mark}")).with_cookie(sealed.0, sealed.1, sealed.2))
}
