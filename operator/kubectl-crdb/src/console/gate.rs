//! The guard of the local port, which other users and any web page can reach too.
//!
//! The console is served below a path that is a random token, and its page uses only relative
//! addresses. There is no cookie, because browsers send those to every port of a host. Only the
//! console's own routes are forwarded. The address that starts the browser is visible in the list
//! of processes, so its token works only once.

use std::sync::atomic::{AtomicBool, Ordering};

use http::{HeaderValue, Response, StatusCode, Uri, header};
use hyper::body::Bytes;
use subtle::ConstantTimeEq as _;
use uuid::Uuid;

/// The guard of one port.
pub(super) struct Gate {
    port: u16,
    token: String,
    launch_token: String,
    is_launched: AtomicBool,
}

/// The decision on a request.
pub(super) enum Verdict {
    /// Forwards the request to this target, which lacks the token.
    Forward(Uri),
    Respond(Response<Bytes>),
}

impl Gate {
    pub(super) fn new(port: u16) -> Self {
        let [token, launch_token] = [(); 2].map(|()| Uuid::new_v4().simple().to_string());
        Self { port, token, launch_token, is_launched: AtomicBool::new(false) }
    }

    /// The address to print.
    pub(super) fn url(&self) -> String {
        format!("http://127.0.0.1:{}/{}/", self.port, self.token)
    }

    /// The address to start a browser with.
    pub(super) fn launch_url(&self) -> String {
        format!("http://127.0.0.1:{}/{}/", self.port, self.launch_token)
    }

    pub(super) fn check(&self, uri: &Uri) -> Verdict {
        let target = uri.path_and_query().map_or("", |it| it.as_str());
        let target = target.strip_prefix('/').unwrap_or_default();
        let (token, rest) = target.split_at(target.find(['/', '?']).unwrap_or(target.len()));
        let equals = |wanted: &str| bool::from(token.as_bytes().ct_eq(wanted.as_bytes()));
        let refuse = |status, text| Verdict::Respond(reply(status, text));
        if equals(&self.launch_token) && !self.is_launched.swap(true, Ordering::Relaxed) {
            return Verdict::Respond(self.redirect());
        }
        if !equals(&self.token) {
            let text = "open the address that 'kubectl crdb console' printed";
            return refuse(StatusCode::FORBIDDEN, text);
        }
        // Without the slash, the page's relative addresses would lose the token.
        if !rest.starts_with('/') {
            return Verdict::Respond(self.redirect());
        }
        match rest.parse::<Uri>() {
            Ok(uri) if uri.path() == "/" || uri.path().starts_with("/console/") => {
                Verdict::Forward(uri)
            }
            _ => refuse(StatusCode::NOT_FOUND, "only the console is forwarded"),
        }
    }

    /// Returns a redirect to the printed address.
    fn redirect(&self) -> Response<Bytes> {
        let mut response = Response::new(Bytes::new());
        *response.status_mut() = StatusCode::SEE_OTHER;
        let location = HeaderValue::try_from(format!("/{}/", self.token)).ok();
        response.headers_mut().extend(location.map(|location| (header::LOCATION, location)));
        response
    }
}

/// Returns an error in the form that the console shows.
pub(super) fn reply(status: StatusCode, message: &str) -> Response<Bytes> {
    let mut response = Response::new(serde_json::json!({ "error": message }).to_string().into());
    *response.status_mut() = status;
    let kind = HeaderValue::from_static("application/json");
    response.headers_mut().insert(header::CONTENT_TYPE, kind);
    response
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_requests_below_the_printed_address_are_forwarded() {
        let gate = Gate::new(8080);
        let check = |uri: &str| match gate.check(&uri.parse().unwrap()) {
            Verdict::Forward(target) => target.to_string(),
            Verdict::Respond(response) => {
                assert!(!response.headers().contains_key(header::SET_COOKIE), "{uri}");
                let location = response.headers().get(header::LOCATION);
                let location = location.map_or("", |it| it.to_str().unwrap());
                format!("{}{location}", response.status().as_u16())
            }
        };
        let (url, redirect) = (gate.url(), format!("303/{}/", gate.token));
        for (uri, expected) in [
            (url.clone(), "/"),
            (format!("{url}console/api/ranges?id=7"), "/console/api/ranges?id=7"),
            (format!("{url}metrics"), "404"),
            (format!("{url}/console/app.js"), "404"),
            (format!("/{}", gate.token), redirect.as_str()),
            (format!("/{}x/", gate.token), "403"),
            ("/".to_owned(), "403"),
            ("/console/api/session".to_owned(), "403"),
            (gate.launch_url(), redirect.as_str()),
            (gate.launch_url(), "403"),
            (Gate::new(8080).url(), "403"),
        ] {
            assert_eq!(check(&uri), expected, "{uri}");
        }
    }

    /// An absolute address would lose the token, and be refused.
    #[test]
    fn the_page_uses_relative_addresses() {
        let page = include_str!("../../../../node/console/assets/index.html");
        let requests = include_str!("../../../../node/console/assets/api.js");
        assert!(page.contains("src=\"console/") && !page.contains("=\"/"));
        assert!(requests.contains("fetch(`console/api/"));
    }
}
