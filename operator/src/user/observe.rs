//! Reads the Kubernetes objects that concern a CrdbUser.

use crdb_api::v1alpha1::{CrdbCluster, CrdbUser};
use crdb_operator_core::user::{ClusterAccess, Observed, SourceSecret, StoredSecret, secret};
use k8s_openapi::api::core::v1::Secret;
use kube::ResourceExt as _;
use kube::api::{Api, ObjectMeta};

use crate::cluster::{Context, access, now};

/// Observes a CrdbUser. A deletion depends on no Secret, so none is read for it.
pub(super) async fn observe(ctx: &Context, user: &CrdbUser) -> Result<Observed, kube::Error> {
    let namespace = user.namespace().unwrap_or_default();
    let mut observed = Observed { now: now().0.as_second(), ..Observed::default() };
    let clusters = Api::<CrdbCluster>::namespaced(ctx.client.clone(), &namespace);
    let Some(object) = clusters.get_opt(&user.spec.cluster).await? else { return Ok(observed) };
    observed.coordinator_objects = ctx.clusters.coordinator_objects(&object);
    observed.coordinator_error = Box::pin(access::confirm_coordinator(ctx, &object)).await.err();
    if user.metadata.deletion_timestamp.is_some() {
        observed.cluster = Some(ClusterAccess { object, trust: None });
        return Ok(observed);
    }
    let trust = access::trust(ctx, &object).await?;
    observed.cluster = Some(ClusterAccess { object, trust });
    let secrets = Api::namespaced(ctx.client.clone(), &namespace);
    if let Some(source) = &user.spec.password_secret {
        observed.source =
            match read_if(&secrets, &source.name, |it| secret::allows(user, it)).await? {
                Read::Missing => SourceSecret::Missing,
                Read::Refused => SourceSecret::NotAllowed,
                Read::Found(found) => SourceSecret::Allowed(found),
            };
    }
    let name = user.secret_name();
    observed.stored = match read_if(&secrets, &name, |it| secret::is_own(user, it)).await? {
        Read::Missing => StoredSecret::Missing,
        Read::Refused => StoredSecret::Foreign,
        Read::Found(found) => StoredSecret::Own(found),
    };
    observed.certificate = observed.stored.own().and_then(access::client_certificate);
    Ok(observed)
}

enum Read {
    Missing,
    Refused,
    Found(Box<Secret>),
}

/// Reads a Secret's data only if its metadata is `accepted`.
async fn read_if(
    secrets: &Api<Secret>,
    name: &str,
    accepted: impl Fn(&ObjectMeta) -> bool,
) -> Result<Read, kube::Error> {
    match secrets.get_metadata_opt(name).await? {
        None => return Ok(Read::Missing),
        Some(found) if !accepted(&found.metadata) => return Ok(Read::Refused),
        Some(_) => {}
    }
    // It may have been replaced meanwhile.
    Ok(match secrets.get_opt(name).await? {
        None => Read::Missing,
        Some(found) if !accepted(&found.metadata) => Read::Refused,
        Some(found) => Read::Found(Box::new(found)),
    })
}
