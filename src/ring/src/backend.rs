//! The two ways in which a core does its I/O. A process uses one of them; [`super::probe`] chooses it.

/// How a core does its I/O.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Backend {
    /// io_uring: the least CPU. Needs Linux 6.1, and a seccomp profile that allows it.
    IoUring,
    /// epoll for sockets and threads for files.
    Epoll,
}

impl Backend {
    /// Both, the preferred one first.
    pub const ALL: [Self; 2] = [Self::IoUring, Self::Epoll];
    /// The environment variable that sets `corelog.io.backend`.
    pub const VARIABLE: &str = "CORELOG_IO_BACKEND";

    /// Its value of `corelog.io.backend`.
    pub const fn name(self) -> &'static str {
        match self {
            Self::IoUring => "io_uring",
            Self::Epoll => "epoll",
        }
    }

    /// The backend of this name; `None` for `auto`.
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|backend| backend.name() == name)
    }
}
