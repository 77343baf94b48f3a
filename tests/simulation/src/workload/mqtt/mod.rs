//! MQTT devices, and Kafka transactions on their topic. `checks` has the invariants.

pub mod access;
mod checks;
mod device;
pub mod drops;
mod wire;

use super::client::Client;
use super::{NewBatch, transactions};
use crate::cluster::Cluster;
use crate::coverage::count;
use crate::history::Outcome;
use crate::random::{one_in, pause, pick};
use crate::wire::status;
use corelog::base::topic::{MQTT_RETAINED_TOPIC, MQTT_SESSIONS_TOPIC};
use corelog::base::{ErrorCode, Offset};
use corelog::peer::before;
use corelog::record::BatchBuilder;
use corelog::ring::runtime::{Task, spawn};
use corelog::ring::{clock, sim};
use device::{Device, Role};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;
use wire::{Connection, Message, Payload, SUBACK};

const TOPIC: &str = "mqtt";
const PARTITIONS: usize = 2;
const READER: Role = Role::Subscriber { filter: "#" };
const MEMBER: Role = Role::Subscriber { filter: "$share/g/data/+" };
/// The MQTT topics of Kafka's producers, which are their transactional ids too.
const JOBS: [&str; 2] = ["data/job1", "data/job2"];
/// More than the smallest queue holds.
const TRANSACTION_RECORDS: u32 = 6;
/// A request to a broker that has lost power may take its whole time limit.
const SETTLING_TIMEOUT: Duration = Duration::from_secs(120);

pub struct Fleet {
    cluster: Rc<Cluster>,
    devices: Vec<Rc<Device>>,
    /// For each job, in order.
    outcomes: Rc<[RefCell<Vec<Outcome>>; 2]>,
    tasks: Vec<Task<()>>,
}

impl Fleet {
    /// Returns when the subscriptions exist.
    pub async fn start(cluster: &Rc<Cluster>) -> Self {
        super::create(cluster, TOPIC, PARTITIONS, &[]).await;
        let mut fleet =
            Self { cluster: cluster.clone(), devices: Vec::new(), outcomes: Rc::default(), tasks: Vec::new() };
        fleet.add("reader".into(), READER, true);
        (0..pick(&[0, 0, 1, 2, 3])).for_each(|number| fleet.add(format!("member{number}"), MEMBER, true));
        while !fleet.devices.iter().all(|it| it.state.borrow().has_session) {
            pause(50..100).await;
        }
        if fleet.devices.len() > 1 && one_in(2) {
            fleet.add("visitor".into(), MEMBER, false);
        }
        fleet.tasks.extend(one_in(2).then(|| spawn(access::change_repeatedly(Client::new(cluster)))));
        (0..3).for_each(|qos| fleet.add(format!("qos{qos}"), Role::Publisher { qos }, qos == 2 || one_in(2)));
        for job in 0..pick(&[0, 0, 1, 2]) {
            fleet.tasks.push(spawn(produce(Client::new(cluster), job, fleet.outcomes.clone())));
        }
        fleet
    }

    fn add(&mut self, name: String, role: Role, is_persistent: bool) {
        let device = Rc::new(Device { name, role, is_persistent, state: RefCell::default() });
        self.tasks.push(spawn(device.clone().run(self.cluster.clone())));
        self.devices.push(device);
    }

    /// After the faults. The devices are gone afterwards.
    pub async fn verify(self) {
        let deadline = sim::elapsed() + SETTLING_TIMEOUT;
        while self.is_durable() {
            match self.check_if_settled().await {
                Ok(()) => return count("MQTT histories checked"),
                Err(why) => assert!(sim::elapsed() < deadline, "MQTT does not settle: {why}"),
            }
            pause(300..600).await;
        }
        while self.cluster.is_durable(MQTT_SESSIONS_TOPIC, 0) {
            match checks::log_is_delivered(&self, &checks::read_log(&self.cluster)) {
                Ok(()) => return count("MQTT histories checked after a truncation"),
                Err(why) => assert!(sim::elapsed() < deadline, "MQTT does not settle after a loss: {why}"),
            }
            pause(300..600).await;
        }
    }

    async fn check_if_settled(&self) -> Result<(), String> {
        checks::everything_is_delivered(self)?;
        let log = checks::read_log(&self.cluster);
        let expected = checks::retained_messages(self, &log)?;
        let retained = before(clock::mono().plus_ms(2000), self.read_retained(expected.len())).await.flatten();
        if !self.is_durable() || log != checks::read_log(&self.cluster) {
            return Err("the log still changes".into());
        }
        let retained = retained.ok_or("retained messages are missing")?;
        if retained != expected {
            // A copy precedes its record. Waiting longer would let a device connect again, and hide a wrong status.
            pause(3000..3001).await;
            let is_writing = log != checks::read_log(&self.cluster) || checks::everything_is_delivered(self).is_err();
            let again = before(clock::mono().plus_ms(2000), self.read_retained(expected.len())).await.flatten();
            assert!(is_writing || again.as_ref() != Some(&retained), "{retained:?} are retained, not {expected:?}");
            return Err("the retained messages still change".into());
        }
        checks::check_history(self, &log);
        Ok(())
    }

    async fn read_retained(&self, count: usize) -> Option<BTreeMap<String, Payload>> {
        let (mut connection, _) = Connection::open(self.cluster.any_broker(), "", false, None, None).await?;
        connection.subscribe("status/+", 0).await?;
        let mut retained = BTreeMap::new();
        while retained.len() < count {
            let frame = Some(connection.receive().await?).filter(|it| it.first_byte != SUBACK);
            retained.extend(frame.map(Message::decode).map(|(it, _)| (it.topic, it.payload)));
        }
        Some(retained)
    }

    fn is_durable(&self) -> bool {
        let internal = [MQTT_SESSIONS_TOPIC, MQTT_RETAINED_TOPIC, "__transaction_state"].map(|topic| (topic, 0));
        (0..PARTITIONS)
            .map(|partition| (TOPIC, partition))
            .chain(internal)
            .all(|(topic, partition)| self.cluster.is_durable(topic, partition))
    }
}

/// The transactions of the jobs overlap each other, and the devices' messages.
async fn produce(mut client: Client, job: usize, outcomes: Rc<[RefCell<Vec<Outcome>>; 2]>) {
    while client.next_round(1500).await {
        if transact(&mut client, JOBS[job], &outcomes[job]).await.is_err() {
            client.back_off().await;
        }
    }
}

async fn transact(client: &mut Client, job: &'static str, outcomes: &RefCell<Vec<Outcome>>) -> Result<(), ErrorCode> {
    let ((id, epoch), index) = (transactions::init(client, job).await?, outcomes.borrow().len());
    outcomes.borrow_mut().push(Outcome::Aborted);
    for sequences in [0..2, 2..TRANSACTION_RECORDS] {
        let mut batch = BatchBuilder::new(Offset::ZERO).producer(id, epoch, sequences.start as i32).transactional();
        for sequence in sequences {
            let payload = Payload { number: index as u32 * TRANSACTION_RECORDS + sequence, connection: 0 };
            batch.append(clock::now().wall, Some(job.as_bytes()), Some(&payload.encode()), &[("mqtt.qos", Some(b"2"))]);
        }
        let (topic_id, leader) = client.leader_of(TOPIC, 0).await?;
        let request = NewBatch::of(batch, job).request(topic_id, 0, (-1, client.timeout_ms));
        status(client.send(leader, &request).await?.responses[0].partition_responses[0].error_code)?;
        pause(0..600).await;
    }
    let commits = !one_in(3);
    let note = |outcome| outcomes.borrow_mut()[index] = if commits { outcome } else { Outcome::Aborted };
    note(Outcome::Unknown);
    transactions::end(client, job, (id, epoch), commits).await.map(|_| note(Outcome::Committed))
}
