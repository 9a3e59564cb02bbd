//! COMMENT ON.

use crdb_settings::Version;
use crdb_sql_catalog::{SchemaDesc, SequenceDesc, TypeDesc};
use crdb_sql_plan::analyze::{Commented, TypePart, commented};
use crdb_sql_runtime::context::SessionInfo;
use crdb_sqlfront::ast;
use crdb_value::Result;

use super::SchemaChanger;

fn comment_of(ty: &mut TypeDesc, part: TypePart) -> Option<&mut Option<String>> {
    Some(match part {
        TypePart::Whole => &mut ty.comment,
        TypePart::Check(at) => &mut ty.domain.as_mut()?.checks.get_mut(at)?.comment,
        TypePart::Attribute(at) => &mut ty.composite.as_mut()?.attributes.get_mut(at)?.comment,
    })
}

impl SchemaChanger {
    /// Runs COMMENT ON, and returns the notices.
    pub async fn comment(&self, info: &SessionInfo, comment: &ast::Comment) -> Result<Vec<String>> {
        self.node.require_version(Version::MIGRATIONS, "comments").await?;
        self.edit_schema(info, &|edits, rights| {
            let (snapshot, text) =
                (edits.snapshot, comment.text.clone().filter(|it| !it.is_empty()));
            match commented(info.analysis(), snapshot, rights, &comment.object)? {
                Commented::Table(table, part, id) => edits.edit(table).set_comment(part, id, text),
                Commented::Sequence(sequence) => {
                    let sequence = SequenceDesc { comment: text, ..sequence.clone() };
                    edits.change.put_sequence(snapshot, sequence);
                }
                Commented::Database(it) => {
                    edits.edit_database(it, |it| it.comments.database = text)
                }
                Commented::Public(it) => edits.edit_database(it, |it| it.comments.set_public(text)),
                Commented::Schema(it) => {
                    edits.change.put_schema(&SchemaDesc { comment: text, ..it.clone() });
                }
                Commented::Type(it, part) => {
                    let mut ty = it.clone();
                    comment_of(&mut ty, part).into_iter().for_each(|it| it.clone_from(&text));
                    edits.change.put_type(&ty);
                }
                Commented::Extension(database, name) => edits.edit_database(database, |database| {
                    let mut all = database.installed_extensions_mut().iter_mut();
                    if let Some(extension) = all.find(|it| it.name == name) {
                        extension.comment = text;
                    }
                }),
            }
            Ok(())
        })
        .await
    }
}
