use super::*;
use crate::clock::mono;

#[test]
fn tasks_run_and_give_their_results() {
    on_each_backend(async || {
        let tasks: Vec<_> = (0..10).map(|n| spawn(async move { n })).collect();
        let mut sum = 0;
        for task in tasks {
            sum += task.await;
        }
        assert_eq!(sum, 45);
    });
}

#[test]
fn a_task_that_a_background_task_starts_runs_in_the_foreground() {
    on_each_backend(async || {
        // Only a foreground task's new task is polled at once.
        let in_foreground = || async { futures_lite::future::poll_once(spawn(async {})).await.is_some() };
        assert!(!spawn_background(in_foreground()).await);
        assert!(spawn_background(async move { spawn(in_foreground()).await }).await);
    });
}

#[test]
fn a_late_wake_or_cancel_of_an_ended_task_does_not_reach_the_next_one() {
    on_each_backend(async || {
        let ended = spawn(std::future::poll_fn(|cx| {
            cx.waker().wake_by_ref();
            std::task::Poll::Ready(())
        }));
        let next = spawn(sleep(Duration::from_millis(1)));
        drop(ended);
        next.await;
    });
}

#[test]
fn an_earlier_timer_wakes_a_core_that_slept_for_a_later_one() {
    on_each_backend(async || {
        let _later = spawn(sleep(Duration::from_secs(86_400)));
        blocking(|| std::thread::sleep(Duration::from_millis(5))).await;
        sleep(Duration::from_millis(1)).await;
    });
}

#[test]
fn an_unpinned_thread_has_its_name_and_all_cpus() {
    use crate::process::cores;
    let look = |_| async { (std::thread::current().name().map(String::from), cores::of_this_thread()) };
    let seen = run_unpinned("name", RingConfig::default(), look).unwrap().join().remove(0).unwrap();
    assert_eq!(seen, (Some("name".into()), cores::available().to_vec()));
}

#[test]
fn timers_fire_in_the_order_of_their_deadlines() {
    on_each_backend(async || {
        let order = std::rc::Rc::new(std::cell::RefCell::new(Vec::new()));
        let tasks: Vec<_> = [30, 10, 20]
            .map(|ms| {
                let order = order.clone();
                spawn(async move {
                    sleep(Duration::from_millis(ms)).await;
                    order.borrow_mut().push(ms);
                })
            })
            .into();
        for task in tasks {
            task.await;
        }
        assert_eq!(order.take(), [10, 20, 30]);
    });
}

#[test]
fn a_timer_fires_while_the_core_is_busy() {
    on_each_backend(async || {
        let busy = spawn(async {
            loop {
                yield_now().await;
            }
        });
        let before = mono();
        sleep(Duration::from_millis(5)).await;
        assert!(mono().since(before) >= Duration::from_millis(5));
        drop(busy);
    });
}

#[test]
fn background_tasks_get_their_turn_beside_a_busy_one() {
    on_each_backend(async || {
        let busy = spawn(async {
            loop {
                yield_now().await;
            }
        });
        assert_eq!(spawn_background(async { 7 }).await, 7);
        drop(busy);
    });
}

#[test]
fn in_a_small_memory_the_buffers_of_all_cores_are_a_part_of_it() {
    assert_eq!(RingConfig::for_memory(16 << 30, 8), RingConfig::default());
    let bytes = |config: RingConfig| {
        let receive = usize::from(config.receive_buffers) * config.receive_buffer_bytes as usize;
        (receive >> 20, config.large_frames_budget_bytes >> 20)
    };
    assert_eq!(bytes(RingConfig::for_memory(300 << 20, 1)), (16, 75));
    assert_eq!(bytes(RingConfig::for_memory(300 << 20, 4)), (4, 18));
    assert_eq!(bytes(RingConfig::for_memory(64 << 20, 4)), (2, 4));
}

#[test]
fn each_core_runs_its_own_future() {
    let cpu = crate::process::cores::available()[0];
    let cores = run_cores(&[cpu, cpu], RingConfig::default(), |index| async move { index * 10 }).unwrap();
    let results: Vec<_> = cores.join().into_iter().map(Result::unwrap).collect();
    assert_eq!(results, [0, 10]);
}

#[test]
fn idle_cores_share_a_cpu_and_a_busy_one_spreads_them() {
    let available = crate::process::cores::available();
    let (Some(&first), Some(&second)) = (available.first(), available.get(1)) else {
        eprintln!("one CPU only: nothing to pack");
        return;
    };
    let here = crate::process::cores::of_this_thread;
    let body = move |index: usize| async move {
        let own = [first, second][index];
        // Looked at by a core that takes a turn now and then.
        while here() != [first] {
            sleep(Duration::from_millis(5)).await;
        }
        while index == 1 && here() != [own] {
            // All of a CPU, in turns.
            let until = mono().plus(Duration::from_millis(1));
            while mono() < until {}
            yield_now().await;
        }
        here()
    };
    let cores = run_cores(&[first, second], RingConfig::default(), body).unwrap();
    let places: Vec<_> = cores.join().into_iter().map(Result::unwrap).collect();
    assert_eq!(places, [[first], [second]]);
}

#[test]
fn a_chain_of_wakes_and_drops_is_followed_to_its_end_before_the_core_sleeps() {
    // Each link drops the next task, whose end wakes the one after: nothing of it is seen by the ring.
    on_each_backend(async || {
        let (done, finished) = corelog_base::local::oneshot::<()>();
        let mut last = spawn(async move {
            let _held = done;
            std::future::pending::<()>().await;
        });
        for _ in 0..20 {
            let next = last;
            last = spawn(async move {
                let _held = next;
                std::future::pending::<()>().await;
            });
        }
        yield_now().await;
        drop(last);
        assert!(finished.await.is_err());
    });
}

#[test]
fn a_background_task_waits_for_jobs_timers_and_its_own_yields_on_an_idle_core() {
    on_each_backend(async || {
        let before = mono();
        let steps = spawn_background(async {
            let mut steps = 0;
            for _ in 0..50 {
                steps += blocking(|| 1).await;
                yield_now().await;
                sleep(Duration::from_micros(100)).await;
            }
            steps
        });
        assert_eq!(steps.await, 50);
        assert!(mono().since(before) >= Duration::from_millis(5));
    });
}

#[test]
fn the_core_does_not_sleep_on_what_a_background_task_has_just_woken() {
    use crate::mailbox::channel;
    on_each_backend(async || {
        let (ask, mut asked) = channel();
        let (answer, mut answers) = channel();
        let answering = spawn_background(async move {
            while let Some(n) = asked.recv().await {
                if answer.send(n).is_err() {
                    return;
                }
            }
        });
        for n in 0..5_000u32 {
            // In each place of the pump's turns.
            for _ in 0..n % 67 {
                yield_now().await;
            }
            assert!(ask.send(n).is_ok());
            let answered = async { answers.recv().await };
            let given_up = async {
                sleep(Duration::from_secs(10)).await;
                None
            };
            // The timer first: it would wake a core that sleeps on the answer.
            assert_eq!(futures_lite::future::or(given_up, answered).await, Some(n));
        }
        drop(answering);
    });
}

#[test]
fn a_dropped_background_task_leaves_the_core_idle() {
    on_each_backend(async || {
        let task = spawn_background(async {
            loop {
                yield_now().await;
            }
        });
        sleep(Duration::from_millis(1)).await;
        drop(task);
        sleep(Duration::from_millis(1)).await;
        assert!(!Core::with(|core| core.activity.background_runnable()));
    });
}
