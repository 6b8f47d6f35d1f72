//! What all operations of one service have in common: its name, its rules for tags and pages, and its errors for them.

use crate::page::Page;
use crate::tags::{Tag, Tags, is_system_tag, system_tags};
use breakwater_aws::{AwsError, Call};
use serde_json::{Value, json};

const TAG_KEY_CHARS_MAX: usize = 128;
const TAG_VALUE_CHARS_MAX: usize = 256;

/// The description of a service. Start from [`Api::new`] and override what differs.
#[derive(Clone, Copy, Debug)]
pub struct Api {
    /// The prefix of IAM actions, and the service in ARNs and in keys of the control store.
    pub name: &'static str,
    /// The error for an invalid tag, page size or ARN.
    pub invalid: fn(String) -> AwsError,
    /// The error for a change that kept losing to concurrent changes.
    pub conflict: fn() -> AwsError,
    pub tagging: Tagging,
    pub paging: Paging,
}

/// How a service's resources are tagged.
#[derive(Clone, Copy, Debug)]
pub struct Tagging {
    /// The operation that adds tags. Creating a resource with tags needs its action too.
    pub add: &'static str,
    pub remove: &'static str,
    pub list: &'static str,
    /// The member of a response that has the tags.
    pub member: &'static str,
    /// Whether responses have tags as a map, not as a list of `Key` and `Value`.
    pub is_map: bool,
    /// Whether adding and removing return the resulting tags.
    pub returns_tags: bool,
    /// The service's own spelling of `aws:ResourceTag/${TagKey}`, as `ssm:resourceTag/${TagKey}`.
    pub condition_key: Option<&'static str>,
    /// The service's own spelling of `aws:RequestTag/${TagKey}`, as `rds:req-tag/${TagKey}`.
    pub request_key: Option<&'static str>,
    /// Whether a request that brings tags needs an Allow of the tagging action. If not, only a Deny of it stops the request.
    pub needs_allow: bool,
    pub tags_max: usize,
    /// The error code for more tags than that, if it isn't [`Api::invalid`].
    pub too_many_code: Option<&'static str>,
}

impl Tagging {
    pub const DEFAULT: Tagging = Tagging {
        add: "TagResource",
        remove: "UntagResource",
        list: "ListTagsForResource",
        member: "Tags",
        is_map: false,
        returns_tags: false,
        condition_key: None,
        request_key: None,
        needs_allow: true,
        tags_max: 50,
        too_many_code: None,
    };

    /// Applies [`Tagging::needs_allow`] to the authorizer's decision about the tagging action.
    pub fn decide(&self, decision: Result<(), AwsError>) -> Result<(), AwsError> {
        // This is how AWS's message ends if no statement matches.
        let lacks_only_an_allow = |e: &AwsError| e.message.ends_with(" action");
        decision.or_else(|e| if !self.needs_allow && lacks_only_an_allow(&e) { Ok(()) } else { Err(e) })
    }
}

/// How a service's lists are paged.
#[derive(Clone, Copy, Debug)]
pub struct Paging {
    /// The member of a response that has the token of the next page.
    pub token: &'static str,
    pub size_min: usize,
    /// Also the size of a page if the request names none.
    pub size_max: usize,
    /// The error code for a token that we didn't issue, if it isn't [`Api::invalid`].
    pub invalid_token_code: Option<&'static str>,
}

impl Paging {
    pub const DEFAULT: Paging = Paging { token: "NextToken", size_min: 1, size_max: 100, invalid_token_code: None };
}

impl Api {
    pub const fn new(name: &'static str) -> Api {
        Api {
            name,
            invalid: |message| AwsError::client("ValidationException", message),
            conflict: || {
                let message = "The resource was modified concurrently. Retry the request.";
                AwsError::client("ConcurrentModificationException", message)
            },
            tagging: Tagging::DEFAULT,
            paging: Paging::DEFAULT,
        }
    }

    fn error(&self, code: Option<&'static str>, message: String) -> AwsError {
        match code {
            Some(code) => AwsError::client(code, message),
            None => (self.invalid)(message),
        }
    }

    /// Validates tags and adds them to those of a resource.
    pub fn add_tags(&self, tags: &mut Tags, added: &[Tag]) -> Result<(), AwsError> {
        for Tag { key, value } in added {
            if key.is_empty() || key.chars().count() > TAG_KEY_CHARS_MAX || key.to_lowercase().starts_with("aws:") {
                let message =
                    format!("Tag keys have 1 to {TAG_KEY_CHARS_MAX} characters and must not begin with aws:.");
                return Err((self.invalid)(message));
            }
            if value.chars().count() > TAG_VALUE_CHARS_MAX {
                return Err((self.invalid)(format!("Tag values have at most {TAG_VALUE_CHARS_MAX} characters.")));
            }
            tags.insert(key.clone(), value.clone());
        }
        let Tagging { tags_max, too_many_code, .. } = self.tagging;
        if tags.keys().filter(|key| !is_system_tag(key)).count() > tags_max {
            return Err(self.error(too_many_code, format!("A resource can have at most {tags_max} tags.")));
        }
        Ok(())
    }

    /// Validates the tags of a new resource.
    pub fn new_tags(&self, added: &[Tag]) -> Result<Tags, AwsError> {
        let mut tags = Tags::new();
        self.add_tags(&mut tags, added).map(|()| tags)
    }

    /// Like [`Api::new_tags`], for a type that gets the system tags of its stack at AWS.
    pub fn new_tags_of(&self, call: &Call, added: &[Tag]) -> Result<Tags, AwsError> {
        let mut tags = system_tags(call);
        self.add_tags(&mut tags, added).map(|()| tags)
    }

    /// Removes tags from those of a resource, unless one of them is a system tag.
    pub fn remove_tags(&self, tags: &mut Tags, keys: &[String]) -> Result<(), AwsError> {
        if keys.iter().any(|key| is_system_tag(key) && tags.contains_key(key)) {
            return Err((self.invalid)("Tags whose keys begin with aws: can't be removed.".to_owned()));
        }
        tags.retain(|key, _| !keys.contains(key));
        Ok(())
    }

    /// Returns tags in the form that the service's responses have.
    pub fn describe_tags<'t>(&self, tags: impl IntoIterator<Item = (&'t String, &'t String)>) -> Value {
        match self.tagging.is_map {
            true => tags.into_iter().map(|(key, value)| (key.as_str(), value.as_str())).collect(),
            false => tags.into_iter().map(|(key, value)| json!({"Key": key, "Value": value})).collect(),
        }
    }

    /// Validates the page size of a request.
    pub fn page_size(&self, requested: Option<usize>) -> Result<usize, AwsError> {
        let Paging { size_min, size_max, .. } = self.paging;
        let size = Some(requested.unwrap_or(size_max)).filter(|size| (size_min..=size_max).contains(size));
        size.ok_or_else(|| {
            (self.invalid)(format!("Invalid value for max records. Must be between {size_min} and {size_max}"))
        })
    }

    pub fn invalid_token(&self) -> AwsError {
        self.error(self.paging.invalid_token_code, format!("The parameter {} is not valid.", self.paging.token))
    }

    /// Returns a page of a list that is computed, in the order of its names. For stored records, use
    /// [`crate::ServiceContext::page`], which doesn't read them all.
    pub fn page<T>(
        &self,
        all: Vec<(String, T)>,
        token: Option<&str>,
        size: Option<usize>,
    ) -> Result<Page<T>, AwsError> {
        Page::of(all, token, self.page_size(size)?).ok_or_else(|| self.invalid_token())
    }

    /// Builds the response for a page, with its items under `member`.
    pub fn page_response<T>(&self, member: &str, page: Page<T>, describe: impl FnMut(T) -> Value) -> Value {
        let mut response = json!({});
        response[member] = page.items.into_iter().map(describe).collect();
        if let Some(next) = page.next {
            response[self.paging.token] = next.into();
        }
        response
    }
}
