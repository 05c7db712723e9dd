//! The order and the pauses of one receiver's messages.

use tokio::time::advance;

use super::*;

/// Longer than the first pause with its jitter.
const SOON: Duration = Duration::from_millis(601);

/// A queue whose messages have these keys. `-` is none.
fn queue(keys: &str) -> Queue<u64> {
    let mut queue = Queue::default();
    for (number, key) in (0..).zip(keys.bytes()) {
        let key = (key != b'-').then_some(key.into());
        queue.add(number, key, SystemTime::UNIX_EPOCH);
    }
    queue
}

fn take(queue: &mut Queue<u64>, max: usize) -> Vec<u64> {
    std::iter::from_fn(|| queue.take(max)).collect()
}

#[tokio::test(start_paused = true)]
async fn a_refused_message_delays_only_its_key() {
    let mut queue = queue("aab-b-");
    assert_eq!(take(&mut queue, 3), [0, 2, 3]);
    let refused = Undelivered::refused(String::new());
    assert_eq!(queue.fail(0, &refused), PAUSE_MIN);
    queue.confirm(2);
    assert_eq!(take(&mut queue, 9), [4, 5]);
    advance(SOON).await;
    assert_eq!(take(&mut queue, 9), [0]);
    assert_eq!(queue.fail(0, &refused), 2 * PAUSE_MIN);
    queue.retain(|_| true);
    assert_eq!((queue.take(9), queue.failed()), (None, 1));
    queue.retain(|id| id != 0);
    assert_eq!((queue.take(9), queue.failed()), (Some(1), 0));
}

#[tokio::test(start_paused = true)]
async fn a_receiver_that_is_down_gets_the_newest_message_and_one_retry() {
    let mut queue = queue("------");
    let away = Undelivered::away(String::new());
    for number in take(&mut queue, 2) {
        assert_eq!(queue.fail(number, &away), PAUSE_MIN);
    }
    assert_eq!(queue.take(9), None);
    advance(SOON).await;
    let [probe, retry] = take(&mut queue, 9)[..] else {
        panic!("there are not two attempts");
    };
    assert!(probe == 5 && retry < 2);
    let asking = away.retry_after(Duration::MAX);
    assert_eq!(queue.fail(retry, &asking), ASKED_PAUSE_MAX);
    queue.confirm(probe);
    advance(ASKED_PAUSE_MAX - PAUSE_MIN).await;
    assert_eq!(queue.take(9), None);
    advance(PAUSE_MIN).await;
    assert_eq!(take(&mut queue, 9).len(), 5);
}

#[tokio::test(start_paused = true)]
async fn messages_that_fail_together_come_back_apart() {
    let mut queue = queue(&"-".repeat(100));
    for number in take(&mut queue, 100) {
        queue.fail(number, &Undelivered::refused(String::new()));
    }
    advance(PAUSE_MIN).await;
    assert!((1..100).contains(&take(&mut queue, 100).len()));
}

#[tokio::test(start_paused = true)]
async fn a_message_that_is_given_up_holds_its_key_until_it_is_retried() {
    let mut queue = queue("aa-");
    assert_eq!(queue.take(1), Some(0));
    queue.fail(0, &Undelivered::refused(String::new()));
    assert!(queue.overdue(0, None).is_empty());
    assert_eq!(queue.overdue(0, Some(SOON)), [0]);
    queue.give_up(0);
    advance(REFUSED_PAUSE_MAX).await;
    assert_eq!(take(&mut queue, 9), [2]);
    queue.retry(0);
    assert_eq!(take(&mut queue, 9), [0]);
    assert_eq!(queue.shed(0), Some(1));
    assert_eq!(queue.size(), 2);
}
