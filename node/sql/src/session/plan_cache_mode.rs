//! The choice between generic and custom plans.

/// The value of `plan_cache_mode`, which decides whether an execution is planned for its
/// parameters.
#[derive(Clone, Copy, Debug, Default)]
pub(super) enum PlanCacheMode {
    #[default]
    Auto,
    Custom,
    Generic,
}

impl PlanCacheMode {
    pub(super) fn of(value: &str) -> Self {
        match value {
            "force_custom_plan" => Self::Custom,
            "force_generic_plan" => Self::Generic,
            _ => Self::Auto,
        }
    }
}
