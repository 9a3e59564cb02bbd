//! The effect of a statement on the regions of a database, and their rules. It does no I/O.

use crdb_sql_catalog::regions::{Region, RegionState, Regions, SuperRegion};
use crdb_sqlfront::ast::{DatabaseRegions, Ident, RegionChange, SurvivalGoal};
use crdb_value::{Result, SqlError, SqlState};

/// The number of regions that the survival of one needs.
pub(super) const SURVIVAL_REGIONS_MIN: usize = 3;

pub(super) fn invalid(message: impl Into<String>) -> SqlError {
    SqlError::new(SqlState::INVALID_DATABASE_DEFINITION, message)
}

/// Fails with `error`, or returns it as a notice if the statement `is_optional`.
fn skip(error: SqlError, is_optional: bool) -> Result<Option<String>> {
    if is_optional { Ok(Some(format!("{}, skipping", error.message))) } else { Err(error) }
}

fn insert(regions: &mut Regions, name: &str, state: RegionState) {
    let at = regions.all.partition_point(|it| it.name.as_str() < name);
    regions.all.insert(at, Region { name: name.to_owned(), state: state.into() });
}

/// Returns the regions of a database that has only its primary one.
pub(super) fn with_primary(name: &str) -> Regions {
    let mut regions = Regions { primary: name.to_owned(), ..Regions::default() };
    insert(&mut regions, name, RegionState::Public);
    regions
}

/// Returns the regions of a new database.
pub(super) fn of_new_database(clauses: &DatabaseRegions) -> Result<Regions> {
    let Some(primary) = &clauses.primary else {
        return Err(invalid("PRIMARY REGION must be specified with the other region clauses"));
    };
    let mut regions = with_primary(primary.as_str());
    for (at, region) in clauses.regions.iter().enumerate() {
        if clauses.regions.iter().take(at).any(|it| it == region) {
            let message = format!("region \"{}\" is listed twice", region.value);
            return Err(SqlError::new(SqlState::DUPLICATE_OBJECT, message));
        }
    }
    let secondary = clauses.changes.iter().filter_map(|change| match change {
        RegionChange::SetSecondary(region) => Some(region),
        _ => None,
    });
    for region in clauses.regions.iter().chain(secondary).map(Ident::as_str) {
        if regions.find(region).is_none() {
            insert(&mut regions, region, RegionState::Public);
        }
    }
    clauses.changes.iter().try_for_each(|change| apply(&mut regions, change).map(drop))?;
    Ok(regions)
}

/// Applies a change, and checks the result. Returns a notice if the change is skipped.
pub(super) fn apply(regions: &mut Regions, change: &RegionChange) -> Result<Option<String>> {
    match change {
        RegionChange::SetPrimary(region) => {
            regions.check_public(region.as_str())?;
            regions.primary.clone_from(&region.value);
        }
        RegionChange::Add { region, if_not_exists } if regions.find(region.as_str()).is_some() => {
            let message =
                format!("region \"{}\" has already been added to the database", region.value);
            return skip(SqlError::new(SqlState::DUPLICATE_OBJECT, message), *if_not_exists);
        }
        RegionChange::Add { region, .. } => insert(regions, region.as_str(), RegionState::Adding),
        RegionChange::Drop { region, if_exists } => match regions.check_public(region.as_str()) {
            Ok(()) => begin_drop(regions, region.as_str())?,
            Err(error) => return skip(error, *if_exists),
        },
        RegionChange::SetSecondary(region) => {
            regions.check_public(region.as_str())?;
            regions.secondary = Some(region.value.clone());
        }
        RegionChange::DropSecondary { if_exists } if regions.secondary.is_none() => {
            let error =
                SqlError::new(SqlState::UNDEFINED_OBJECT, "the database has no secondary region");
            return skip(error, *if_exists);
        }
        RegionChange::DropSecondary { .. } => regions.secondary = None,
        RegionChange::Survive(goal) => regions.survives_region = *goal == SurvivalGoal::Region,
        RegionChange::Placement { is_restricted } => regions.is_restricted = *is_restricted,
        RegionChange::AddSuper(name, members) => add_super_region(regions, name, members)?,
        RegionChange::AlterSuper(name, members) => {
            remove_super_region(regions, name)?;
            add_super_region(regions, name, members)?;
        }
        RegionChange::DropSuper(name) => remove_super_region(regions, name)?,
    }
    check(regions).map(|()| None)
}

fn begin_drop(regions: &mut Regions, name: &str) -> Result<()> {
    let refusal = |role: &str, hint: &str| {
        Err(invalid(format!("cannot drop region \"{name}\", which is {role}")).with_hint(hint))
    };
    if regions.primary == name && regions.all.len() > 1 {
        return refusal(
            "the primary region",
            "Set another primary region, or drop all others first.",
        );
    }
    if regions.secondary.as_deref() == Some(name) {
        return refusal("the secondary region", "Run DROP SECONDARY REGION first.");
    }
    if let Some(group) = regions.super_region_of(name) {
        let role = format!("in super region \"{}\"", group.name);
        return refusal(&role, "Alter or drop the super region first.");
    }
    let dropped = regions.all.iter_mut().filter(|it| it.name == name);
    dropped.for_each(|it| it.set_state(RegionState::Dropping));
    Ok(())
}

fn add_super_region(regions: &mut Regions, name: &Ident, members: &[Ident]) -> Result<()> {
    if regions.super_regions.iter().any(|it| it.name == name.value) {
        let message = format!("super region \"{}\" already exists", name.value);
        return Err(SqlError::new(SqlState::DUPLICATE_OBJECT, message));
    }
    let mut names = Vec::from_iter(members.iter().map(|it| it.value.clone()));
    names.sort();
    names.dedup();
    for region in &names {
        regions.check_public(region)?;
        if let Some(other) = regions.super_region_of(region) {
            let other = &other.name;
            return Err(invalid(format!(
                "region \"{region}\" is already in super region \"{other}\""
            )));
        }
    }
    regions.super_regions.push(SuperRegion { name: name.value.clone(), regions: names });
    regions.super_regions.sort_by(|a, b| a.name.cmp(&b.name));
    Ok(())
}

fn remove_super_region(regions: &mut Regions, name: &Ident) -> Result<()> {
    let removed = regions.super_regions.extract_if(.., |it| it.name == name.value).next();
    let message = || format!("super region \"{}\" does not exist", name.value);
    removed.map(drop).ok_or_else(|| SqlError::new(SqlState::UNDEFINED_OBJECT, message()))
}

/// Checks that the settings of a database fit together.
fn check(regions: &Regions) -> Result<()> {
    if let Some(secondary) = &regions.secondary {
        if *secondary == regions.primary {
            return Err(invalid(format!(
                "region \"{secondary}\" cannot be both primary and secondary"
            )));
        }
        let group = regions.super_region_of(&regions.primary);
        if let Some(group) = group.filter(|it| !it.regions.contains(secondary)) {
            return Err(invalid(format!(
                "the secondary region must be in super region \"{}\", like the primary region",
                group.name
            )));
        }
    }
    if !regions.survives_region {
        return Ok(());
    }
    if regions.is_restricted {
        return Err(invalid(
            "a database with PLACEMENT RESTRICTED cannot survive a region failure",
        )
        .with_hint("Confine its data with a super region of three regions instead."));
    }
    let staying = regions.all.iter().filter(|it| it.state() != RegionState::Dropping).count();
    let groups = regions.super_regions.iter();
    let groups = groups.map(|it| (format!("super region \"{}\"", it.name), it.regions.len()));
    let mut all = [("the database".to_owned(), staying)].into_iter().chain(groups);
    match all.find(|(_, count)| *count < SURVIVAL_REGIONS_MIN) {
        None => Ok(()),
        Some((what, count)) => Err(invalid(format!(
            "surviving a region failure needs {SURVIVAL_REGIONS_MIN} regions, but {what} would have {count}"
        ))
        .with_hint("Add regions, or use SURVIVE ZONE FAILURE.")),
    }
}
