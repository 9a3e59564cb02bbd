//! The failures that keep the pod of a node or a proxy from running.

use crate::reason::Reason;

/// A pod failure that will not resolve by waiting.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PodFailure {
    /// The kind of failure.
    pub kind: PodFailureKind,
    /// The details, as Kubernetes reports them.
    pub message: String,
}

/// The kind of a pod failure.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PodFailureKind {
    /// The scheduler finds no machine for the pod.
    Unschedulable,
    /// A volume cannot be attached or mounted.
    VolumeAttach,
    /// The pod's sandbox or network cannot be set up.
    Sandbox,
    /// An init container fails or does not finish.
    InitContainer,
    /// The image cannot be pulled.
    ImagePull,
    /// The container cannot be created.
    ContainerConfig,
    /// The process exits repeatedly.
    CrashLoop,
    /// The process is repeatedly killed for using too much memory.
    OutOfMemory,
    /// The process exits because its disk is full.
    DiskFull,
}

impl PodFailureKind {
    /// Returns the reason with which conditions report this failure.
    pub(crate) fn reason(self) -> Reason {
        match self {
            PodFailureKind::Unschedulable => Reason::PodUnschedulable,
            PodFailureKind::VolumeAttach => Reason::VolumeAttachFailed,
            PodFailureKind::Sandbox => Reason::PodSandboxFailed,
            PodFailureKind::InitContainer => Reason::InitContainerFailed,
            PodFailureKind::ImagePull => Reason::ImagePullFailed,
            PodFailureKind::ContainerConfig => Reason::ContainerConfigError,
            PodFailureKind::CrashLoop => Reason::CrashLooping,
            PodFailureKind::OutOfMemory => Reason::OutOfMemory,
            PodFailureKind::DiskFull => Reason::DiskFull,
        }
    }
}
