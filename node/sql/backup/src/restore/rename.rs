//! The option `new_table_name`: the names of a restored table and of its parts.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crdb_sql_catalog::{CatalogData, Descriptor, TableDesc};
use crdb_sql_schema::{rename_in_defaults, rename_table};
use crdb_value::{Result, SqlError, SqlState};

use super::select::place_of;

/// The length to which statements truncate an identifier.
pub(super) const NAME_BYTES_MAX: usize = 63;

/// Returns the name for a part of the table `old` once that is called `new`, and takes it.
fn take_free_name(taken: &mut BTreeSet<String>, (old, new): (&str, &str), part: &str) -> String {
    let rest = part.strip_prefix(old).and_then(|it| it.strip_prefix('_')).unwrap_or(part);
    let base = format!("{new}_{rest}");
    let suffixes = [String::new()].into_iter().chain((1_u64..).map(|it| it.to_string()));
    let mut names = suffixes.map(|suffix| {
        let mut name = base.clone();
        while name.len() + suffix.len() > NAME_BYTES_MAX {
            name.pop();
        }
        name + &suffix
    });
    names.find(|it| taken.insert(it.clone())).unwrap_or(base)
}

fn index_names(table: &TableDesc) -> impl Iterator<Item = &String> {
    table.elements.indexes.iter().map(|it| &it.name).chain([&table.primary.name])
}

/// Renames the only table among `objects` that is not a partition. The objects have their new ids.
/// Its partitions, indexes and sequences get names that nothing in its database has.
pub(super) fn rename_restored(
    target: &CatalogData,
    objects: Vec<&mut Descriptor>,
    name: &str,
) -> Result<()> {
    let database = objects.iter().find_map(|it| place_of(it)).map(|it| it.0);
    let neighbours = target.descriptors().filter(|it| place_of(it).map(|it| it.0) == database);
    let mut taken = BTreeSet::from([name.to_owned()]);
    for object in neighbours.chain(objects.iter().map(|it| Descriptor::clone(it))) {
        taken.extend(object.occupied_name().map(|it| it.name));
    }
    let tables = database.into_iter().flat_map(|it| target.tables(it));
    taken.extend(tables.flat_map(|it| index_names(it)).cloned());

    let (mut table, mut partitions, mut sequences) = (None, Vec::new(), Vec::new());
    for object in objects {
        match object {
            Descriptor::Table(it) if !it.is_view() => match it.partition_of() {
                Some(_) => partitions.push(Arc::make_mut(it)),
                None => table = Some(Arc::make_mut(it)),
            },
            Descriptor::Sequence(it) => sequences.push(Arc::make_mut(it)),
            _ => {}
        }
    }
    let table = table.ok_or_else(|| {
        let message = "the option new_table_name is not for views or sequences";
        SqlError::new(SqlState::WRONG_OBJECT_TYPE, message)
    })?;
    let old = table.name.clone();
    for sequence in sequences {
        let new = take_free_name(&mut taken, (&old, name), &sequence.name);
        rename_in_defaults(table, sequence, &new);
        for partition in &mut partitions {
            rename_in_defaults(partition, sequence, &new);
        }
        sequence.name = new;
    }
    rename_with_indexes(&mut taken, table, name);
    for partition in partitions {
        let new = take_free_name(&mut taken, (&old, name), &partition.name);
        rename_with_indexes(&mut taken, partition, &new);
    }
    Ok(())
}

fn rename_with_indexes(taken: &mut BTreeSet<String>, table: &mut TableDesc, name: &str) {
    let old = table.name.clone();
    // An index that backs the primary key shares its name.
    let mut renamed = BTreeMap::new();
    let indexes = table.elements.indexes.iter_mut().map(|it| &mut it.name);
    for index in indexes.chain([&mut table.primary.name]) {
        let new = renamed.entry(index.clone());
        index.clone_from(new.or_insert_with_key(|it| take_free_name(taken, (&old, name), it)));
    }
    rename_table(table, name);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_part_follows_its_table_and_gets_a_number_if_its_name_is_taken() {
        let mut taken = BTreeSet::new();
        let names = ["t_pkey", "tall", "pkey"].map(|it| take_free_name(&mut taken, ("t", "u"), it));
        assert_eq!(names, ["u_pkey", "u_tall", "u_pkey1"]);
        let long = "é".repeat(31);
        let names = ["a", "b"].map(|it| take_free_name(&mut taken, ("t", &long), it));
        assert_eq!(names, [format!("{long}_"), format!("{long}1")]);
    }
}
