use super::*;
use crate::buffer::Buffer;
use crate::runtime::on_each_backend;
use bytes::Bytes;

impl File {
    /// The same file on a device of which nothing is known yet.
    pub(crate) fn on_device_of_its_own(self) -> Self {
        self.on_device(Device::new(&FsKind::Tmpfs))
    }

    fn on_device(mut self, device: Device) -> Self {
        Arc::get_mut(&mut self.0).unwrap().device = Arc::new(device);
        self
    }
}

fn remote_device() -> Device {
    Device::new(&FsKind::Other("nfs".into()))
}

fn new_file() -> (tempfile::TempDir, File) {
    let dir = tempfile::tempdir().unwrap();
    let file = File::open(&dir.path().join("f"), OpenMode::CreateNew).unwrap();
    (dir, file)
}

#[test]
fn parts_are_written_one_behind_the_other_and_read_back() {
    on_each_backend(async || {
        let (_dir, file) = new_file();
        let parts: Vec<_> = (0..3000_u32).map(|n| Bytes::from(n.to_be_bytes().to_vec())).collect();
        let whole = parts.concat();
        file.write_vectored(parts, 5).await.unwrap();
        assert_eq!(file.len().unwrap(), 5 + whole.len() as u64);
        assert_eq!(file.read(5, whole.len()).await.unwrap(), whole);
    });
}

#[test]
fn the_worker_and_the_plain_path_write_the_same() {
    on_each_backend(async || {
        for device in [remote_device(), Device::new(&FsKind::Tmpfs)] {
            let (_dir, file) = new_file();
            let file = file.on_device(device);
            file.write_vectored(vec![Bytes::from_static(b"one "), Bytes::new(), Bytes::from_static(b"two")], 0)
                .await
                .unwrap();
            assert_eq!(&file.read(0, 100).await.unwrap()[..], b"one two");
            file.fdatasync().await.unwrap();
        }
    });
}

#[test]
fn a_write_is_tried_at_once_only_where_one_call_on_the_core_can_do_it() {
    use crate::fault::{self, Op};
    use std::io::IoSlice;
    let parts = [IoSlice::new(b"one "), IoSlice::new(b""), IoSlice::new(b"two")];
    let (dir, file) = new_file();
    let file = file.on_device_of_its_own();
    fault::inject(dir.path(), Op::Write, libc::ENOSPC, 1);
    assert!(errno::is_disk_full(&file.try_write_vectored(&parts, 0).unwrap_err()));
    assert_eq!(file.try_write_vectored(&parts, 0).unwrap(), 7);

    let file = file.on_device(remote_device());
    assert_eq!(file.try_write_vectored(&parts, 7).unwrap(), 0);
    assert_eq!(std::fs::read(dir.path().join("f")).unwrap(), b"one two");
}

#[test]
fn where_the_kernel_can_make_no_worker_thread_the_same_is_done_plainly() {
    use crate::fault::{self, Op};
    on_each_backend(async || {
        let (dir, file) = new_file();
        let file = file.on_device(remote_device());
        fault::inject(dir.path(), Op::Ring, libc::ECANCELED, 2);
        file.write_vectored(vec![Bytes::from_static(b"one "), Bytes::from_static(b"two")], 0).await.unwrap();
        file.fdatasync().await.unwrap();
        let core = Core::with(Clone::clone);
        let read = file.read_by_ring(&core, Buffer::with_capacity(10), 2, 10, false, false).await.unwrap();
        assert_eq!(&read.freeze()[..], b"e two");
    });
}

#[test]
fn no_append_goes_to_the_rings_workers() {
    use crate::fault::{self, Op};
    on_each_backend(async || {
        let (dir, file) = new_file();
        let file = file.on_device(remote_device());
        fault::inject(dir.path(), Op::Ring, libc::EIO, 1);
        file.write_vectored(vec![Bytes::from_static(b"one")], 0).await.unwrap();
        assert_eq!(std::fs::read(dir.path().join("f")).unwrap(), b"one");
    });
}

#[test]
fn a_write_may_have_more_parts_than_one_call_takes() {
    on_each_backend(async || {
        let (dir, file) = new_file();
        let bytes = Bytes::from_iter((0..2 * crate::reactor::IOVECS_MAX + 1).map(|it| (it % 251) as u8));
        file.write_vectored(bytes.chunks(1).map(|it| bytes.slice_ref(it)).collect(), 0).await.unwrap();
        assert_eq!(std::fs::read(dir.path().join("f")).unwrap(), bytes);
    });
}

#[test]
fn a_read_past_the_end_is_short() {
    on_each_backend(async || {
        let (_dir, file) = new_file();
        file.write_at(b"abc", 0).unwrap();
        assert_eq!(&file.read(1, 10).await.unwrap()[..], b"bc");
        assert!(file.read(3, 10).await.unwrap().is_empty());
    });
}

#[test]
fn a_file_stays_open_while_an_operation_is_in_flight() {
    on_each_backend(async || {
        let (_dir, file) = new_file();
        file.write_at(b"abc", 0).unwrap();
        let pending = file.clone();
        let mut sync = Box::pin(async move { pending.fdatasync().await });
        assert!(std::future::poll_fn(|cx| std::task::Poll::Ready(sync.as_mut().poll(cx).is_pending())).await);
        drop(file);
        sync.await.unwrap();
    });
}

#[test]
fn dropping_a_read_in_flight_leaves_the_ring_usable() {
    on_each_backend(async || {
        let (_dir, file) = new_file();
        file.write_at(&[9; 4096], 0).unwrap();
        for _ in 0..100 {
            let mut sync = Box::pin(file.fdatasync());
            let _ = std::future::poll_fn(|cx| std::task::Poll::Ready(sync.as_mut().poll(cx).is_pending())).await;
            drop(sync);
        }
        assert_eq!(file.read(0, 4096).await.unwrap(), vec![9; 4096]);
    });
}

#[test]
fn preallocated_blocks_do_not_change_the_length() {
    let (_dir, file) = new_file();
    file.preallocate(0, 1 << 20).unwrap();
    assert_eq!(file.len().unwrap(), 0);
}

#[test]
fn files_work_without_a_runtime_too() {
    let (_dir, file) = new_file();
    let future = async {
        file.write_vectored(vec![Bytes::from_static(b"x")], 0).await.unwrap();
        file.read(0, 1).await.unwrap()
    };
    let mut future = Box::pin(future);
    let mut cx = std::task::Context::from_waker(std::task::Waker::noop());
    assert_eq!(future.as_mut().poll(&mut cx), std::task::Poll::Ready(Bytes::from_static(b"x")));
}

#[test]
fn a_slow_device_is_written_and_read_by_the_threads_of_its_disk() {
    use crate::fault::{self, Op};
    on_each_backend(async || {
        let ((dir, file), device) = (new_file(), Device::new(&FsKind::Tmpfs));
        device.state.write_took(crate::clock::mono(), crate::clock::mono().plus_ms(3_600_000), || true);
        let file = file.on_device(device);
        fault::inject(dir.path(), Op::Ring, libc::EIO, 2);
        assert_eq!(file.try_write_vectored(&[io::IoSlice::new(b"abc")], 0).unwrap(), 0);
        file.write_vectored(vec![Bytes::from_static(b"abc")], 0).await.unwrap();
        assert_eq!(file.read(1, 10).await.unwrap(), &b"bc"[..]);
        assert_eq!(file.0.worker_writes.load(Ordering::Relaxed), 0);
    });
}
