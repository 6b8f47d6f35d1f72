//! Signing in with a password.
//!
//! Neither the response nor its timing reveals whether a user exists: an unknown name causes the same reads, hashing,
//! counting and auditing as a wrong password.

use super::*;
use crate::events::{SignIn, Subject};
use crate::next;
use crate::sealing::Purpose;
use crate::session::{MFA_TIMEOUT_S, PendingMfa, Person, Session};
use breakwater_guard::records::{self, Kind, User};
use breakwater_iam::credentials::is_account;
use breakwater_iam::passwords::guesses::{self, Attempt, Counter};
use breakwater_iam::passwords::hash::{self, Hash};
use breakwater_iam::passwords::login::{self, Due, Login};
use breakwater_iam::passwords::policy;
use breakwater_iam::{errors, mfa};
use breakwater_meta::{Compare, MetaError, Op, Txn};
use breakwater_types::AccountId;
use data_encoding::HEXLOWER;
use subtle::ConstantTimeEq;
use tokio::time::Instant;
use zeroize::Zeroizing;

const INCORRECT: &str = "Your authentication information is incorrect. Please try again.";
/// The error message in CloudTrail events.
pub const FAILED: &str = "Failed authentication";
const UNKNOWN: &str = "No username found in supplied account";
/// The name under which root sign-ins to an unknown account are counted. No user can have this name.
const ROOT_NAME: &str = "<root>";
/// The maximum characters of the account id or alias, the user name, and the password.
const LENGTHS_MAX: [usize; 3] = [63, 64, 128];
/// The number of attempts to store the time of a sign-in when concurrent writes conflict.
const ATTEMPTS: usize = 20;
const FORM_COOKIE_S: i64 = 3_600;

fn unreachable(e: MetaError) -> AwsError {
    errors::unavailable(&e.to_string())
}

/// Renders the form. A random value in both the form and a cookie prevents login CSRF, since another site can read
/// neither.
fn form(console: &Console, request: &PageRequest, status: StatusCode, notice: Option<&Notice>) -> Reply {
    let cookie = console.sealer.cookie("form");
    let known =
        request.cookie(&cookie).filter(|value| value.len() == 32 && value.bytes().all(|b| b.is_ascii_hexdigit()));
    let value = known.map_or_else(|| HEXLOWER.encode(&rand::random::<[u8; 16]>()), str::to_owned);
    let as_root = request.form.get("as") == Some("root");
    let [account, user] = ["account", "user"].map(|name| request.field(name));
    // If the account and user are already filled in, the password field gets the focus.
    let is_known = !account.is_empty() && (as_root || !user.is_empty());
    let content = html! {
        form method="post" action={(PATH) "/sign-in"} {
            input type="hidden" name="form" value=(value);
            @if let Some(next) = return_target(request) { input type="hidden" name="next" value=(next); }
            fieldset {
                legend { "Sign in as" }
                label { input type="radio" name="as" value="user" checked[!as_root]; "IAM user" }
                label { input type="radio" name="as" value="root" checked[as_root]; "Root user" }
            }
            label { "Account ID (12 digits) or alias"
                input name="account" value=(account) required maxlength=(LENGTHS_MAX[0]) autocomplete="organization" autofocus[!is_known]; }
            label.of-user { "User name " small { "(of an IAM user)" }
                input name="user" value=(user) maxlength=(LENGTHS_MAX[1]) autocomplete="username" autocapitalize="none"; }
            label { "Password"
                input type="password" name="password" required maxlength=(LENGTHS_MAX[2]) autocomplete="current-password" autofocus[is_known]; }
            button { "Sign in" }
        }
    };
    let page = layout::plain("Sign in", notice, &content);
    Reply::page(status, page).with_cookie(cookie, value, FORM_COOKIE_S)
}

/// Returns the page to continue to after sign-in, if it is allowed.
fn return_target(request: &PageRequest) -> Option<&str> {
    let submitted = if request.posted { &request.form } else { &request.query };
    submitted.get("next").and_then(next::page)
}

pub fn show(console: &Console, request: &PageRequest) -> Reply {
    let notice = match (request.query.get("ended"), request.query.get("out")) {
        (Some(_), _) => Some(Notice::Failed("Your session has ended. Please sign in again.".to_owned())),
        (None, Some(_)) => Some(Notice::Done("You have signed out.".to_owned())),
        (None, None) => return_target(request).map(|_| Notice::Hint(html! { p { "Sign in to continue." } })),
    };
    form(console, request, StatusCode::OK, notice.as_ref())
}

/// Redirects a request without a valid session to the sign-in page.
pub fn redirect_here(console: &Console, request: &PageRequest) -> Reply {
    let had_session = request.cookie(&console.session_cookie()).is_some();
    let next = next::page(&request.target).filter(|_| !request.posted);
    let next = next.map(|next| format!("next={}", breakwater_iam::shapes::encoded(next)));
    let query: Vec<String> = had_session.then(|| "ended=1".to_owned()).into_iter().chain(next).collect();
    let page = if query.is_empty() { "sign-in".to_owned() } else { format!("sign-in?{}", query.join("&")) };
    let reply = Reply::redirect(&page);
    if had_session { reply.without_cookie(console.session_cookie()) } else { reply }
}

pub async fn check(console: &Console, request: &PageRequest) -> Reply {
    let cookie = request.cookie(&console.sealer.cookie("form")).unwrap_or_default();
    let submitted = request.form.get("form").unwrap_or_default();
    if cookie.len() != 32 || !bool::from(cookie.as_bytes().ct_eq(submitted.as_bytes())) {
        let message = "The form has expired or did not come from this console. Please try again.";
        return form(console, request, StatusCode::FORBIDDEN, Some(&Notice::Failed(message.to_owned())));
    }
    let address = request.source.ip();
    let outcome = match console.addresses.take(address, Instant::now()) {
        true => attempt(console, request).await,
        false => Ok(Outcome::TooMany(30)),
    };
    if matches!(outcome, Ok(Outcome::In(_)) | Err(_)) {
        console.addresses.give_back(address);
    }
    match outcome {
        Ok(Outcome::In(reply)) => reply,
        Ok(Outcome::Wrong(message)) => {
            form(console, request, StatusCode::FORBIDDEN, Some(&Notice::Failed(message.to_owned())))
        }
        Ok(Outcome::TooMany(wait_s)) => {
            let message = format!("There were too many attempts. Please wait for {wait_s} seconds, then try again.");
            form(console, request, StatusCode::TOO_MANY_REQUESTS, Some(&Notice::Failed(message)))
        }
        Err(e) => super::refused::unavailable(&e),
    }
}

enum Outcome {
    In(Reply),
    Wrong(&'static str),
    TooMany(i64),
}

/// The stored records for the account and user of a sign-in attempt.
struct Candidate {
    account: AccountId,
    is_account: bool,
    person: Option<Person>,
    login: Option<Login>,
}

/// Makes the same reads for an unknown account or user, with keys that don't exist, so that timing reveals nothing.
async fn find(console: &Console, account: Option<&AccountId>, name: Option<&str>) -> Result<Candidate, AwsError> {
    let meta = &console.iam.meta;
    let account = match account {
        Some(account) => account.clone(),
        None => AccountId::new("000000000000").map_err(AwsError::internal)?,
    };
    let user_key = records::key(&account, Kind::User, name.unwrap_or_default());
    let deadline = console.deadline();
    let (is_account, user) = futures::join!(is_account(meta, &account, deadline), meta.get(&user_key, deadline));
    let (is_account, user) = (is_account.map_err(unreachable)?, user.map_err(unreachable)?);
    let user: Option<User> = user.map(|e| records::read(&e.value)).transpose().map_err(AwsError::internal)?;
    let person = match (name, user) {
        (None, _) => Some(Person::root(account.clone())),
        (Some(_), Some(user)) => Some(Person {
            account: account.clone(),
            arn: records::arn(&account, Kind::User, &user.path, &user.name),
            user: Some(user.name),
            id: user.id,
        }),
        (Some(_), None) => None,
    };
    let login = console.login(&login::key(&account, person.as_ref().map_or("nobody", Person::login_id))).await?;
    Ok(Candidate { account, is_account, person, login })
}

async fn attempt(console: &Console, request: &PageRequest) -> Result<Outcome, AwsError> {
    let (account, name) = (request.field("account"), request.field("user"));
    let password = Zeroizing::new(request.form.get("password").unwrap_or_default().to_owned());
    let submitted = [account, name, &*password].map(|text| text.chars().count());
    let as_root = request.form.get("as") == Some("root");
    let name = if as_root { None } else { Some(name) };
    if submitted.iter().zip(LENGTHS_MAX).any(|(length, most)| *length > most)
        || name.is_some_and(|name| name.contains('/'))
    {
        return Ok(Outcome::Wrong(INCORRECT));
    }
    let meta = &console.iam.meta;
    let known = console.account_named(account);
    let Candidate { account: number, is_account, person, login } = find(console, known.as_ref(), name).await?;
    let place = match person.as_ref().filter(|_| is_account) {
        Some(person) => Counter::of_user(&person.account, person.login_id()),
        None => {
            let (account, name) = (known.as_ref().map_or(account, AccountId::as_str), name.unwrap_or(ROOT_NAME));
            Counter::of_unknown_name(&console.sealer.digest([&account.to_lowercase(), &name.to_lowercase()]))
        }
    };
    let attempt = guesses::count(meta, &place, console.now(), console.deadline()).await.map_err(unreachable)?;
    let before = match attempt {
        Attempt::Counted { before } => before,
        Attempt::LockedOut { wait_s } => return Ok(Outcome::TooMany(wait_s)),
    };
    let hash = login.as_ref().map_or_else(Hash::decoy, |login| login.hash.clone());
    let is_correct = match hash::is_one_of(password, vec![hash]).await {
        Ok(is_correct) => is_correct,
        Err(e) => {
            // The password wasn't checked, because too many hashes are in progress. The attempt doesn't count.
            guesses::undo(meta, &place, before, console.deadline()).await.map_err(unreachable)?;
            return Err(e);
        }
    };
    let (person, login) = match (person, login) {
        (Some(person), Some(login)) if is_correct => (person, login),
        (person, _) => {
            if is_account {
                let subject = person.as_ref().map_or(Subject::Unknown(&number), Subject::Existing);
                let failure = if person.is_some() { FAILED } else { UNKNOWN };
                console
                    .record(request, SignIn { name: "ConsoleLogin", subject, failure: Some(failure), mfa: None })
                    .await?;
            }
            return Ok(Outcome::Wrong(INCORRECT));
        }
    };
    guesses::reset(meta, &place, console.deadline()).await.map_err(unreachable)?;
    let policy = policy::cached(&console.iam, &person.account).filter(|_| person.user.is_some());
    if login.due(policy.as_ref(), console.now()) == Due::Administrator {
        let subject = Subject::Existing(&person);
        let failure = Some("Password expired");
        console.record(request, SignIn { name: "ConsoleLogin", subject, failure, mfa: None }).await?;
        return Ok(Outcome::Wrong("Your password has expired. Please ask your administrator to set another."));
    }
    if mfa::enabled(&console.iam, &person.account, person.user.as_deref(), console.deadline()).await?.is_empty() {
        return Ok(Outcome::In(enter(console, request, person, login.generation, None, return_target(request)).await?));
    }
    console
        .record(request, SignIn { name: "CheckMfa", subject: Subject::Existing(&person), failure: None, mfa: None })
        .await?;
    let (expires_unix_s, next) = (console.now() + MFA_TIMEOUT_S, return_target(request).map(str::to_owned));
    let pending = PendingMfa { person, generation: login.generation, expires_unix_s, next };
    let sealed = console.sealer.seal(Purpose::PendingMfa, &pending);
    let sealed = sealed.ok_or_else(|| AwsError::internal("the console has no cookie key"))?;
    Ok(Outcome::In(Reply::redirect("second-factor").with_cookie(console.pending_mfa_cookie(), sealed, MFA_TIMEOUT_S)))
}

/// Starts the session of an authenticated user, and redirects to a page that [`next`] has validated. `mfa` is the
/// device and the time at which its code was verified.
pub async fn enter(
    console: &Console,
    request: &PageRequest,
    person: Person,
    generation: u64,
    mfa: Option<(&str, i64)>,
    next: Option<&str>,
) -> Result<Reply, AwsError> {
    let now = console.now();
    console.record_last_use(&person, generation, now).await?;
    let device = mfa.map(|(device, _)| device);
    let of = SignIn { name: "ConsoleLogin", subject: Subject::Existing(&person), failure: None, mfa: device };
    console.record(request, of).await?;
    let session = Session::begin(person, generation, mfa.map(|(_, when)| when), now);
    let sealed = console.sealed(&session).ok_or_else(|| AwsError::internal("the console has no cookie key"))?;
    Ok(Reply::redirect(next.unwrap_or_default())
        .with_cookie(sealed.0, sealed.1, sealed.2)
        .without_cookie(console.pending_mfa_cookie()))
}

impl Console {
    /// Resolves twelve digits, with any dashes or spaces, or an alias in this node's cache.
    fn account_named(&self, text: &str) -> Option<AccountId> {
        let digits = text.replace(['-', ' '], "");
        if let Ok(account) = AccountId::new(&digits) {
            return Some(account);
        }
        let owner = self.iam.mirror.get(format!("iam/alias/{}", text.to_lowercase()).as_bytes())?;
        AccountId::new(&records::read::<String>(&owner.value).ok()?).ok()
    }

    /// Stores the time of the sign-in. Fails if the password has changed in the meantime.
    async fn record_last_use(&self, person: &Person, generation: u64, now_unix_s: i64) -> Result<(), AwsError> {
        let key = login::key(&person.account, person.login_id());
        for _ in 0..ATTEMPTS {
            let entry = self.iam.meta.get(&key, self.deadline()).await.map_err(unreachable)?;
            let Some(entry) = entry else { break };
            let mut login: Login = records::read(&entry.value).map_err(AwsError::internal)?;
            if login.generation != generation {
                break;
            }
            login.used_unix_s = Some(now_unix_s);
            let txn = Txn {
                compares: vec![Compare::ModRevision(key.clone(), entry.mod_revision)],
                success: vec![Op::put(key.clone(), records::write(&login).map_err(AwsError::internal)?)],
                failure: vec![],
            };
            if self.iam.meta.txn(txn, self.deadline()).await.map_err(unreachable)?.succeeded {
                return Ok(());
            }
        }
        Err(errors::conflict())
    }
}
