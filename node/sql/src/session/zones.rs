//! ALTER ... CONFIGURE ZONE.

use std::sync::Arc;

use crdb_sql_catalog::{CatalogData, zone_error};
use crdb_sql_plan::analyze::{Params, constant, zone_field_type};
use crdb_sql_runtime::context::SessionInfo;
use crdb_sql_schema::ZoneAuthor;
use crdb_sqlfront::ast;
use crdb_sqlfront::ast::ZoneAction;
use crdb_value::{Datum, Result, Retry, SqlType as S, TypeSpec};
use crdb_zoneconfig::{Field, FieldValue, ZoneChange, ZoneError};

use super::{ExecResult, Notice, Session};
use crate::tables::zones::object;

/// Evaluates the action of a CONFIGURE ZONE statement.
fn change(
    info: &SessionInfo,
    catalog: &CatalogData,
    action: &ZoneAction,
    params: Params<'_>,
) -> Result<ZoneChange> {
    Ok(match action {
        ZoneAction::Default => ZoneChange::Default,
        ZoneAction::Discard => ZoneChange::Discard,
        ZoneAction::Yaml(text) => {
            match constant(info.analysis(), catalog, text, TypeSpec::plain(S::Text), params)? {
                Datum::Text(text) => ZoneChange::Yaml(text.to_string()),
                _ => ZoneChange::Discard,
            }
        }
        ZoneAction::Set(fields) => {
            let mut set = Vec::with_capacity(fields.len());
            for requested in fields {
                let at = |error: ZoneError| zone_error(error).with_position(requested.pos.0);
                let field = Field::find(&requested.name).map_err(at)?;
                let value = match &requested.value {
                    None => None,
                    Some(value) => Some(
                        field_value(info, catalog, field, value, params)?
                            .ok_or_else(|| at(ZoneError::Null(field.name())))?,
                    ),
                };
                set.push((field, value));
            }
            ZoneChange::Set(set)
        }
    })
}

/// Evaluates the value of a field. Returns `None` for NULL.
fn field_value(
    info: &SessionInfo,
    catalog: &CatalogData,
    field: Field,
    value: &ast::Expr,
    params: Params<'_>,
) -> Result<Option<FieldValue>> {
    Ok(
        match constant(
            info.analysis(),
            catalog,
            value,
            TypeSpec::plain(zone_field_type(field)),
            params,
        )? {
            Datum::Int(value) => Some(FieldValue::Int(value)),
            Datum::Bool(value) => Some(FieldValue::Bool(value)),
            Datum::Text(value) => Some(FieldValue::Text(value.to_string())),
            _ => None,
        },
    )
}

impl Session {
    /// Runs ALTER ... CONFIGURE ZONE.
    pub(super) async fn configure_zone(
        &mut self,
        configure: &ast::ConfigureZone,
        params: Params<'_>,
    ) -> Result<ExecResult> {
        let (object, change) = loop {
            let snapshot = self.begin_statement().await?;
            match object(&self.info, &snapshot, &configure.target) {
                Ok(object) => {
                    break (object, change(&self.info, &snapshot, &configure.action, params)?);
                }
                Err(error) if error.retry == Some(Retry::Offline) => {
                    drop(snapshot);
                    self.wait_for_offline_table().await?;
                }
                Err(error) => return Err(error),
            }
        };
        let node = Arc::clone(&self.info.node);
        let topology = self.services.schema.topology().await?;
        let event = self.audit_event("set_zone_config", &configure.to_string());
        let types = params.values.iter().zip(params.types);
        let values: Vec<_> =
            types.map(|(it, ty)| it.to_text(*ty, self.format_settings())).collect();
        let event = event.with("PlaceholderValues", values.join(", "));
        let author = ZoneAuthor::User(&self.info.env.user);
        self.info.effects.mark_published();
        let known =
            self.services.schema.configure_zone(&object, &change, author, Some(&event)).await?;
        let tag = format!("CONFIGURE ZONE {}", u8::from(known));
        let shortage = node.catalog().latest().and_then(|catalog| {
            let whole = catalog.zones.effective(&object.nearest_configured(&catalog).path());
            topology.node_shortage_warning(&object.qualified_name(&catalog), &whole)
        });
        let notices = shortage.into_iter().map(Notice::new).collect();
        Ok(ExecResult { tag, notices, ..ExecResult::default() })
    }
}
