//! The Cargo profiles.

/// A Cargo profile.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Profile {
    /// For `make up`, `make demo`, `make build` and the tests, which so share one build.
    Dev,
    /// Lightly optimised, and much faster to build than `Release`.
    Quick,
    /// For benchmarks and soak tests.
    Release,
    /// For published binaries and images: `Release` with link-time and profile-guided optimisation.
    Lto,
}

impl Profile {
    /// Returns the profile's directory in the target directory.
    pub(crate) fn dir(self) -> &'static str {
        match self {
            Profile::Dev => "debug",
            Profile::Quick => "quick",
            Profile::Release => "release",
            Profile::Lto => "lto",
        }
    }
}
