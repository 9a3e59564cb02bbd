//! Validates the spec of a CrdbUser. The database checks the names of roles and privileges.

use crdb_api::names;
use crdb_api::v1alpha1::{Authentication, CrdbUser, GrantTarget, USER_NAME_MAX};

use super::problem::{Problem, Reason};

/// The built-in users and roles. A certificate for `root` or `node` would open the whole cluster.
const RESERVED_NAMES: [&str; 4] = ["root", "node", "admin", "public"];

/// Checks the spec. The error lists every violation with its field.
pub(super) fn validate(user: &CrdbUser) -> Result<(), Problem> {
    let (spec, username) = (&user.spec, user.username());
    if RESERVED_NAMES.iter().any(|name| name.eq_ignore_ascii_case(username)) {
        let text = format!("the name {username:?} is reserved: choose another spec.username");
        return Err(Reason::ReservedName.with(text));
    }
    let mut violations = Vec::new();
    if user.resource_name().len() > USER_NAME_MAX {
        violations.push(format!("metadata.name: must have at most {USER_NAME_MAX} characters"));
    }
    if !(1..=USER_NAME_MAX).contains(&username.len()) || username.contains(char::is_control) {
        let rule = format!("must have 1 to {USER_NAME_MAX} bytes and no control characters");
        violations.push(format!("spec.username: {rule}"));
    }
    let secret = user.secret_name();
    if is_certificate_secret(&spec.cluster, &secret) {
        violations.push(format!("spec.secretName: {secret} is for the cluster's certificates"));
    }
    if let Some(source) = &spec.password_secret {
        if spec.authentication != Authentication::Password {
            violations.push("spec.passwordSecret: only for authentication Password".to_owned());
        }
        if source.name == secret {
            violations.push(format!("spec.passwordSecret: the operator writes {secret} itself"));
        }
    }
    for (index, grant) in spec.grants.iter().enumerate() {
        let target = grant.target;
        let is_named = matches!(target, GrantTarget::Table | GrantTarget::Sequence);
        let fields = [
            ("database", grant.database.is_some(), target != GrantTarget::System),
            ("schema", grant.schema.is_some(), grant.schema.is_some() && target.has_schema()),
            ("name", grant.name.is_some(), is_named),
        ];
        for (field, _, is_needed) in fields.into_iter().filter(|(_, is, needed)| is != needed) {
            let rule = if is_needed { "required" } else { "not allowed" };
            violations.push(format!("spec.grants[{index}].{field}: {rule} for target {target:?}"));
        }
    }
    match violations.is_empty() {
        true => Ok(()),
        false => Err(Reason::SpecInvalid.with(violations.join("; "))),
    }
}

fn is_certificate_secret(cluster: &str, name: &str) -> bool {
    let own = [names::ca_secret, names::node_secret, names::root_secret, names::bundle_secret];
    let issued = ["node", "root"].map(|holder| names::issued_certificate(cluster, holder));
    own.map(|secret| secret(cluster)).iter().chain(&issued).any(|secret| secret == name)
}
