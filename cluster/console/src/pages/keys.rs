//! Creates, activates, deactivates and deletes access keys.

use super::*;

pub async fn create(visitor: &Visitor<'_>) -> Reply {
    let user = visitor.request.field("user");
    let created = match visitor.call("iam", "CreateAccessKey", json!({"UserName": user})).await {
        Ok(response) => response["AccessKey"].clone(),
        Err(e) => return super::user::with_error(visitor, user, &e).await,
    };
    let content = html! {
        section.card {
            p { "The secret is shown only once. Store it where only its user can read it." }
            dl {
                dt { "Access key ID" }
                dd { code #key { (text(&created, "AccessKeyId")) } " "
                    button.minor type="button" data-copies="key" hidden { "Copy" } }
                dt { "Secret access key" }
                dd { code #secret { (text(&created, "SecretAccessKey")) } " "
                    button.minor type="button" data-copies="secret" hidden { "Copy" } }
            }
        }
        p { a href=(layout::address("user", "name", user)) { "Back to " (user) } }
    };
    page(visitor, "New access key", "users", &content)
}

pub async fn change(visitor: &Visitor<'_>) -> Reply {
    let [user, key, to] = ["user", "key", "to"].map(|name| visitor.request.field(name));
    let (changed, done) = if to == "deleted" {
        let request = json!({"UserName": user, "AccessKeyId": key});
        (visitor.call("iam", "DeleteAccessKey", request).await, "key-deleted")
    } else {
        let request = json!({"UserName": user, "AccessKeyId": key, "Status": to});
        (visitor.call("iam", "UpdateAccessKey", request).await, "key-changed")
    };
    match changed {
        Ok(_) => back(visitor, user, done),
        Err(e) => super::user::with_error(visitor, user, &e).await,
    }
}

/// Redirects to the user's page, which shows a confirmation.
pub fn back(visitor: &Visitor<'_>, user: &str, done: &str) -> Reply {
    let mark = visitor.console.mark(&visitor.session, done);
    Reply::redirect(&format!("user?name={}&done={done}&mark={mark}", breakwater_iam::shapes::encoded(user)))
}
