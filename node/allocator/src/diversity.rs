//! Locality diversity: the distance between stores, measured in locality tiers.

use crate::StoreInfo;

/// Distance of stores that share no tier.
const MAX_DISTANCE: u64 = 1000;

/// Returns the diversity that `candidate` adds to `others`: the sum of its distances to them.
pub(crate) fn score<'a>(
    candidate: &StoreInfo,
    others: impl IntoIterator<Item = &'a StoreInfo>,
) -> u64 {
    others.into_iter().map(|other| distance(candidate, other)).sum()
}

/// Returns the distance of two stores, from 0 (all tiers equal) to [`MAX_DISTANCE`] (the broadest
/// tier differs).
fn distance(a: &StoreInfo, b: &StoreInfo) -> u64 {
    let tiers = a.locality.len().max(b.locality.len());
    let shared = a.locality.iter().zip(&b.locality).take_while(|(a, b)| a == b).count();
    let (tiers, shared) = (tiers as u64, shared as u64);
    ((tiers - shared) * MAX_DISTANCE).checked_div(tiers).unwrap_or(0)
}

/// The sum of the distances between all of `stores`.
pub(crate) fn total_distance(stores: &[&StoreInfo]) -> u64 {
    stores.iter().map(|one| score(one, stores.iter().copied())).sum()
}
