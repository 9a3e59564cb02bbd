//! Thaws the frozen cgroups of a container, without which it cannot be removed.
//!
//! Under cgroup v1, runc freezes a pod's cgroup while it configures it. If the node is killed just
//! then, nothing thaws it, and a frozen process does not act on SIGKILL.

use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result};

/// The mount point of the freezer. It does not exist under cgroup v2, which kills frozen processes.
pub(crate) const MOUNT: &str = "/sys/fs/cgroup/freezer";

/// Thaws every cgroup inside the container with the full id `container`, and returns their number.
pub(crate) fn thaw_container(mount: &Path, container: &str) -> Result<usize> {
    // The paths of docker's two cgroup drivers.
    let roots = [format!("docker/{container}"), format!("system.slice/docker-{container}.scope")];
    let (mut open, mut thawed) = (Vec::from(roots.map(|it| mount.join(it))), 0);
    while let Some(cgroup) = open.pop() {
        // A cgroup vanishes with its last process.
        let Ok(entries) = fs::read_dir(&cgroup) else { continue };
        open.extend(entries.flatten().map(|it| it.path()).filter(|it| it.is_dir()));
        let is_frozen = fs::read_to_string(cgroup.join("freezer.self_freezing"));
        if is_frozen.is_ok_and(|it| it.trim() == "1") {
            let state = cgroup.join("freezer.state");
            fs::write(&state, "THAWED").with_context(|| format!("write {}", state.display()))?;
            thawed += 1;
        }
    }
    Ok(thawed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_frozen_cgroups_of_the_container_are_thawed() {
        let mount = tempfile::tempdir().unwrap();
        let cgroups = [("docker/a/pods", "0"), ("docker/a/pods/p", "1"), ("docker/b/pods/p", "1")];
        for (path, is_frozen) in cgroups {
            let cgroup = mount.path().join(path);
            fs::create_dir_all(&cgroup).unwrap();
            fs::write(cgroup.join("freezer.self_freezing"), is_frozen).unwrap();
        }
        assert_eq!(thaw_container(mount.path(), "a").unwrap(), 1);
        let state = |path| fs::read_to_string(mount.path().join(path).join("freezer.state")).ok();
        assert_eq!(cgroups.map(|it| state(it.0)), [None, Some("THAWED".to_owned()), None]);
        assert_eq!(thaw_container(mount.path(), "gone").unwrap(), 0);
    }
}
