//! The web console. Users sign in with a password, and the calls of each page are authorized and audited by the front
//! door like those of any client.
//!
//! Pages are rendered on the server and work without JavaScript. The session is stored in an encrypted cookie that
//! every control node can decrypt (`session`). It ends after twelve hours, on sign-out, or when the password changes.
//! Every change is a form posted from a page of the same session ([`Console::handle`]).

mod events;
mod layout;
mod next;
mod pages;
mod reply;
mod request;
mod sealing;
mod session;
mod visitor;

pub use sealing::keys;

use breakwater_aws::Recorder;
use breakwater_front::{Addresses, Front, Route, RouteBody};
use breakwater_iam as iam;
use breakwater_types::Region;
use http::{Request, Response};
use hyper::body::Incoming;
use reply::Reply;
use request::PageRequest;
use sealing::Sealer;
use std::future::Future;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;
use tokio::time::Instant;
use zeroize::Zeroizing;

/// The console's path on the front door.
pub const PATH: &str = "/_console";
/// The burst and refill rate of failed sign-ins per address. A tighter limit per user applies across the region.
const FAILURE_BURST: u32 = 30;
const FAILURE_REFILL_PER_S: f64 = 0.2;
/// The timeout of a request to the control store.
const STORE_TIMEOUT: Duration = Duration::from_secs(5);

pub struct Console {
    iam: Arc<iam::Context>,
    recorder: Arc<dyn Recorder>,
    region: Region,
    sealer: Sealer,
    addresses: Addresses,
    /// Set after construction, because the front door contains the console.
    front: OnceLock<Weak<Front>>,
}

impl Console {
    pub fn new(
        iam: Arc<iam::Context>,
        recorder: Arc<dyn Recorder>,
        region: Region,
        keys: Vec<(u32, Zeroizing<Vec<u8>>)>,
    ) -> Arc<Console> {
        let (sealer, addresses) = (Sealer::new(keys), Addresses::new(FAILURE_BURST, FAILURE_REFILL_PER_S));
        Arc::new(Console { iam, recorder, region, sealer, addresses, front: OnceLock::new() })
    }

    pub fn route(self: &Arc<Self>) -> Arc<dyn Route> {
        Arc::new(Pages(self.clone()))
    }

    /// Sets the front door that handles the calls of pages.
    pub fn behind(&self, front: &Arc<Front>) {
        // There is only one front door, so a second call changes nothing.
        let _ = self.front.set(Arc::downgrade(front));
    }

    fn deadline(&self) -> Instant {
        Instant::now() + STORE_TIMEOUT
    }

    fn now(&self) -> i64 {
        self.iam.now()
    }

    async fn handle(&self, request: PageRequest) -> Reply {
        let page = (request.posted, request.path.as_str());
        match page {
            (false, "style.css") => return reply::style(),
            (false, "copy.js") => return reply::script(),
            (true, _) if request.is_cross_site => return pages::refused::cross_site(),
            (false, "sign-in") => return pages::sign_in::show(self, &request),
            (true, "sign-in") => return pages::sign_in::check(self, &request).await,
            (false, "second-factor") => return pages::second_factor::show(self, &request).await,
            (true, "second-factor") => return pages::second_factor::check(self, &request).await,
            _ => {}
        }
        let visitor = match visitor::of(self, &request).await {
            Ok(Some(visitor)) => visitor,
            Ok(None) => return pages::sign_in::redirect_here(self, &request),
            Err(e) => return pages::refused::unavailable(&e),
        };
        if request.posted && !visitor.session.has_csrf_token(request.form.get("token")) {
            return pages::refused::forged(&visitor);
        }
        if visitor.must_change_password() && !matches!(page.1, "password" | "sign-out") {
            return Reply::redirect("password");
        }
        if lacks_resource_name(&request) {
            return pages::refused::missing(&visitor);
        }
        match page {
            (true, "sign-out") => pages::sign_out::done(&visitor).await,
            (false, "") => pages::home::show(&visitor).await,
            (false, "password") => pages::password::show(&visitor),
            (true, "password") => pages::password::change(&visitor).await,
            (false, "users") => pages::users::show(&visitor).await,
            (false, "user") => pages::user::show(&visitor).await,
            (true, "key/create") => pages::keys::create(&visitor).await,
            (true, "key/change") => pages::keys::change(&visitor).await,
            (true, "mfa/create") => pages::mfa::create(&visitor).await,
            (true, "mfa/enable") => pages::mfa::enable(&visitor).await,
            (true, "mfa/cancel") => pages::mfa::cancel(&visitor).await,
            (true, "mfa/remove") => pages::mfa::remove(&visitor).await,
            (false, "roles") => pages::roles::show(&visitor).await,
            (false, "role") => pages::role::show(&visitor).await,
            (false, "tables") => pages::tables::show(&visitor).await,
            (false, "table") => pages::table::show(&visitor).await,
            (false, "databases") => pages::databases::show_all(&visitor).await,
            (false, "database") => pages::databases::show(&visitor).await,
            (true, "database/failover") => pages::databases::fail_over(&visitor).await,
            (false, "caches") => pages::caches::show_all(&visitor).await,
            (false, "cache") => pages::caches::show(&visitor).await,
            (true, "cache/failover") => pages::caches::fail_over(&visitor).await,
            (false, "dax") => pages::caches::show_dax(&visitor).await,
            (false, "buckets") => pages::buckets::show_all(&visitor).await,
            (false, "bucket") => pages::buckets::show(&visitor).await,
            (false, "monitoring") => pages::monitoring::show_all(&visitor).await,
            (false, "metrics") => pages::monitoring::metrics(&visitor).await,
            (false, "alarm") => pages::monitoring::alarm(&visitor).await,
            (false, "dashboard") => pages::monitoring::dashboard(&visitor).await,
            (false, "topics") => pages::topics::show_all(&visitor).await,
            (false, "topic") => pages::topics::show(&visitor).await,
            (false, "stacks") => pages::stacks::show_all(&visitor).await,
            (false, "stack") => pages::stacks::show(&visitor).await,
            (false, "kms-keys") => pages::kms_keys::show_all(&visitor).await,
            (false, "kms-key") => pages::kms_keys::show(&visitor).await,
            (true, "kms-key/change") => pages::kms_keys::change(&visitor).await,
            (false, "secrets") => pages::secrets::secrets(&visitor).await,
            (false, "secret") => pages::secrets::secret(&visitor).await,
            (true, "secret/reveal") => pages::secrets::reveal_secret(&visitor).await,
            (false, "parameters") => pages::secrets::parameters(&visitor).await,
            (false, "parameter") => pages::secrets::parameter(&visitor).await,
            (true, "parameter/reveal") => pages::secrets::reveal_parameter(&visitor).await,
            (false, "compliance") => pages::compliance::show_all(&visitor).await,
            (false, "rule") => pages::compliance::show(&visitor).await,
            (false, "events") => pages::events::show(&visitor).await,
            (false, "event") => pages::event::show(&visitor).await,
            _ => pages::refused::missing(&visitor),
        }
    }
}

/// Whether the page needs a resource name and the request has none. Such a request makes no call, which would only fail
/// and be audited.
fn lacks_resource_name(request: &PageRequest) -> bool {
    let subject = match (request.posted, request.path.as_str()) {
        (
            false,
            "user" | "role" | "table" | "database" | "cache" | "dax" | "secret" | "parameter" | "metrics" | "alarm"
            | "dashboard" | "topic" | "stack" | "bucket" | "rule",
        ) => request.query.get("name"),
        (true, "database/failover" | "cache/failover" | "secret/reveal" | "parameter/reveal") => {
            request.form.get("name")
        }
        (false, "event" | "kms-key") => request.query.get("id"),
        (true, "kms-key/change") => request.form.get("id"),
        (true, "key/create" | "key/change" | "mfa/create" | "mfa/enable" | "mfa/cancel" | "mfa/remove") => {
            request.form.get("user")
        }
        _ => return false,
    };
    subject.is_none_or(|subject| subject.trim().is_empty())
}

struct Pages(Arc<Console>);

impl Route for Pages {
    fn serve(
        &self,
        request: Request<Incoming>,
        source: SocketAddr,
    ) -> Pin<Box<dyn Future<Output = Response<RouteBody>> + Send>> {
        let console = self.0.clone();
        Box::pin(async move {
            let secure = request::is_secure(&request);
            let reply = match PageRequest::read(request, source).await {
                Ok(request) => console.handle(request).await,
                Err(status) => pages::refused::malformed(status),
            };
            reply.into_response(secure)
        })
    }
}
