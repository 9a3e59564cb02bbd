//! The connections from the proxy to the HTTP port of a node, through the API server.
//!
//! All connections go to one pod for as long as it answers, because a login is known only there.

use std::time::Duration;

use crdb_api::names::HTTP_PORT;
use crdb_tls::Protocol;
use futures::future::BoxFuture;
use futures::{FutureExt as _, TryFutureExt as _};
use http::{Request, Response, StatusCode, header};
use http_body_util::{BodyExt as _, Full};
use hyper::body::Bytes;
use hyper::client::conn::http1::{self, SendRequest};
use hyper_util::rt::TokioIo;
use k8s_openapi::api::core::v1::Pod;
use kube::{Api, ResourceExt as _};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::Mutex;
use tokio::time::timeout;

use crate::cluster::ClusterHandle;
use crate::failure::{Failure, api_message, causes};
use crate::tunnel;

/// The timeout for connecting to a pod and getting its first response.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// The timeout for a request, which exceeds the console's own.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// The cluster as last read, and the pod in use.
pub(super) struct Upstream(Mutex<(ClusterHandle, Option<String>)>);

/// An HTTP connection to a pod. Dropping it closes the forwarded port.
pub(super) struct Link {
    pod: String,
    sender: SendRequest<Full<Bytes>>,
    /// The I/O of the connection, which runs only during a request.
    driver: BoxFuture<'static, ()>,
}

impl Upstream {
    pub(super) fn new(handle: ClusterHandle) -> Self {
        Self(Mutex::new((handle, None)))
    }

    /// Sends a request on `link`, and once more on a new one if that fails. Every request of the
    /// console may be repeated.
    pub(super) async fn send(
        &self,
        link: &mut Option<Link>,
        mut request: Request<Full<Bytes>>,
    ) -> Result<Response<Bytes>, Failure> {
        // The browser adds the cookies of all other servers on loopback.
        request.headers_mut().remove(header::COOKIE);
        let current = self.0.lock().await.1.clone();
        if let Some(open) = link.as_mut().filter(|open| current.as_ref() == Some(&open.pod))
            && let Ok(response) = open.send(request.clone()).await
        {
            return Ok(response);
        }
        *link = None;
        let mut open = self.connect().await?;
        let response = open.send(request).await.map_err(Failure::new)?;
        *link = Some(open);
        Ok(response)
    }

    /// Connects to the pod in use, or else to the first other one that serves a console.
    pub(super) async fn connect(&self) -> Result<Link, Failure> {
        let (handle, current) = &mut *self.0.lock().await;
        // Nodes and certificates change while a console is open.
        let name = handle.cluster.name_any();
        let read = handle.api.get(&name).await;
        handle.cluster = read.map_err(|error| Failure::request("read the cluster", &error))?;
        let client = tunnel::tls_client(handle, Protocol::Http).await?;
        let mut rows = tunnel::active_nodes(handle);
        rows.sort_by_key(|row| current.as_ref() != Some(&row.pod));
        let pods = Api::namespaced(handle.client.clone(), &handle.namespace);
        let mut problem = "it has no active node".to_owned();
        for row in rows {
            let tls = tunnel::tls_for(handle, client.as_ref(), &row.pod).await?;
            match timeout(CONNECT_TIMEOUT, Box::pin(Link::open(&pods, &row.pod, tls))).await {
                Ok(Ok(link)) => {
                    *current = Some(row.pod.clone());
                    return Ok(link);
                }
                Ok(Err(cause)) => problem = format!("pod {}: {cause}", row.pod),
                Err(_) => problem = format!("pod {} did not answer", row.pod),
            }
        }
        Err(Failure::new(format!("cannot reach the console of cluster {name}: {problem}"))
            .hint("'kubectl crdb status' shows whether its nodes are running"))
    }
}

impl Link {
    async fn open(
        pods: &Api<Pod>,
        pod: &str,
        tls: Option<(crdb_tls::Client, String)>,
    ) -> Result<Self, String> {
        let forwarder = pods.portforward(pod, &[HTTP_PORT]).await;
        let mut forwarder = forwarder.map_err(|error| api_message(&error))?;
        let stream = forwarder.take_stream(HTTP_PORT).ok_or("the port is not forwarded")?;
        let forwarder = AbortOnDrop(forwarder);
        let mut link = match tls {
            Some((client, host)) => {
                let stream = client.connect(&host, stream).await.map_err(|it| causes(&it))?;
                Self::handshake(pod, stream, forwarder).await?
            }
            None => Self::handshake(pod, stream, forwarder).await?,
        };
        let probe = Request::get("/console/api/session").header(header::HOST, pod);
        let probe = probe.body(Full::default()).map_err(|error| error.to_string())?;
        match link.send(probe).await?.status() {
            StatusCode::OK => Ok(link),
            StatusCode::NOT_FOUND => Err("its version has no console".to_owned()),
            status => Err(format!("its console answered {status}")),
        }
    }

    async fn handshake(
        pod: &str,
        stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
        forwarder: AbortOnDrop,
    ) -> Result<Self, String> {
        let handshake = http1::handshake(TokioIo::new(stream)).map_err(|error| causes(&error));
        let (sender, connection) = handshake.await?;
        let driver = connection.map(move |_| drop(forwarder)).fuse().boxed();
        Ok(Self { pod: pod.to_owned(), sender, driver })
    }

    async fn send(&mut self, request: Request<Full<Bytes>>) -> Result<Response<Bytes>, String> {
        let Self { sender, driver, .. } = self;
        let exchange = async {
            sender.ready().await?;
            let (head, body) = sender.send_request(request).await?.into_parts();
            Ok::<_, hyper::Error>(Response::from_parts(head, body.collect().await?.to_bytes()))
        };
        // The exchange fails by itself if the connection ends before its response.
        let drive = driver.then(|()| std::future::pending());
        tokio::select! {
            response = timeout(REQUEST_TIMEOUT, exchange) => match response {
                Ok(response) => response.map_err(|error| causes(&error)),
                Err(_) => Err("the node did not answer".to_owned()),
            },
            never = drive => never,
        }
    }
}

/// A guard that ends the task of a forwarded port.
struct AbortOnDrop(kube::api::Portforwarder);

impl Drop for AbortOnDrop {
    fn drop(&mut self) {
        self.0.abort();
    }
}
