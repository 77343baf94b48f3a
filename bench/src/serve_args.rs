//! Which of the bench's own servers a process runs.

use std::path::PathBuf;

/// Which server.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Kind {
    /// Bare io_uring echo.
    BareEcho,
    /// Echo on corelog's runtime.
    RingEcho,
    /// Small requests: receive, crc, reply.
    SmallCrc,
    /// Small requests, with one append per loop iteration.
    SmallAppend,
    /// Small requests, with an append and an fdatasync for each.
    SmallSync,
    /// Frames of a known size: receive, crc, append, reply.
    Produce,
    /// Ranges of a file by sendfile.
    Sendfile,
    /// Ranges of a file read and sent.
    ReadSend,
    /// Kafka's produce and fetch requests, for as many partitions as `--size` says. Reads the addresses of its peers
    /// from standard input.
    Broker,
}

/// Arguments of the hidden `serve`.
#[derive(clap::Args, Clone, Debug)]
pub struct ServeArgs {
    /// The server to run.
    #[arg(long)]
    pub kind: Kind,
    /// Core to run on.
    #[arg(long, default_value_t = 0)]
    pub core: usize,
    /// Frame or range size in bytes.
    #[arg(long, default_value_t = 1 << 20)]
    pub size: usize,
    /// Directory for the files.
    #[arg(long, default_value = ".")]
    pub dir: PathBuf,
}
