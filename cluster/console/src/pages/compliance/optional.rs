//! Calls whose failure removes only a part of a page.

use super::*;

pub struct OptionalCalls<'a> {
    visitor: &'a Visitor<'a>,
    /// The operations that failed, each with the sentence that the page shows. They aren't called again, so a page leaves
    /// one denial in CloudTrail instead of one for each row.
    failures: Vec<(&'static str, String)>,
}

pub fn is_denied(e: &AwsError) -> bool {
    matches!(&*e.code, "AccessDenied" | "AccessDeniedException")
}

impl<'a> OptionalCalls<'a> {
    pub fn new(visitor: &'a Visitor<'a>) -> Self {
        OptionalCalls { visitor, failures: Vec::new() }
    }

    /// `action` is the IAM action, such as `config:DescribeConfigRules`. `part` completes "This page doesn't show …".
    pub async fn call(&mut self, part: &str, action: &'static str, request: Value) -> Option<Value> {
        if self.failures.iter().any(|(failed, _)| *failed == action) {
            return None;
        }
        let (service, operation) = action.split_once(':')?;
        let response = self.visitor.call(service, operation, request).await;
        response.inspect_err(|e| self.report(part, action, e)).ok()
    }

    pub fn report(&mut self, part: &str, action: &'static str, e: &AwsError) {
        let sentence = match is_denied(e) {
            true => format!("This page doesn't show {part}, because your policies don't allow {action}."),
            false => format!("This page doesn't show {part}, because {action} failed. {}", layout::words(e)),
        };
        self.failures.push((action, sentence));
    }

    /// Renders the page, with a notice about the missing parts.
    pub fn page(&self, title: &str, content: &Markup) -> Reply {
        let notice = (!self.failures.is_empty())
            .then(|| Notice::Hint(html! { @for (_, sentence) in &self.failures { p { (sentence) } } }));
        Reply::page(StatusCode::OK, layout::page(self.visitor, title, SECTION, notice.as_ref(), content))
    }
}
