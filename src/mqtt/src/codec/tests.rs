//! Random packets pass between this codec and `mqtt-protocol-core`, in both directions.

use super::encode::{self, ConnAck, PublishHead};
use super::*;
use mqtt_protocol_core::mqtt::packet::{self as other, Property, v3_1_1, v5_0};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

const ROUNDS: usize = 300;

fn random() -> StdRng {
    let seed = corelog_base::test_support::seed();
    StdRng::seed_from_u64(seed)
}

/// Lengths lie on both sides of the steps of a Variable Byte Integer.
fn text(random: &mut StdRng) -> String {
    let len = [1, 5, 60, 130, 9000][random.random_range(0..5)];
    (0..random.random_range(1..=len)).map(|_| ['a', 'Z', ' ', 'ü', '語', '😀'][random.random_range(0..6)]).collect()
}

fn qos(random: &mut StdRng) -> (Qos, other::Qos) {
    let number = random.random_range(0..3);
    (Qos::from_number(number).unwrap(), number.try_into().unwrap())
}

fn frame(bytes: &[u8], random: &mut StdRng) -> Frame {
    let (mut assembler, mut frames) = (Assembler::default(), Vec::new());
    for chunk in bytes.chunks(random.random_range(1..=bytes.len())) {
        assembler.push(Bytes::copy_from_slice(chunk));
        frames.extend(assembler.next_frame(bytes.len()).unwrap());
    }
    assert_eq!((frames.len(), assembler.partial_bytes()), (1, 0));
    frames.remove(0)
}

/// Neither a cut nor a flipped bit may cause a panic.
fn damage(frame: &Frame, random: &mut StdRng) {
    let mut flipped = frame.body.to_vec();
    flipped[random.random_range(0..frame.body.len().min(40))] ^= 1 << random.random_range(0..8);
    for body in [flipped.into(), frame.body.slice(..random.random_range(0..frame.body.len()))] {
        let frame = Frame { body, ..*frame };
        let _ = (decode(&frame, Version::V3), decode(&frame, Version::V5), decode_connect(&frame));
    }
}

fn forwarded_properties(random: &mut StdRng) -> Vec<Property> {
    let mut all: Vec<Property> = vec![
        other::ContentType::new(text(random)).unwrap().into(),
        other::UserProperty::new("k", text(random)).unwrap().into(),
        other::ResponseTopic::new(text(random)).unwrap().into(),
        other::CorrelationData::new(vec![0, 255, random.random()]).unwrap().into(),
        other::UserProperty::new("k", "").unwrap().into(),
    ];
    all.retain(|_| random.random());
    all
}

#[test]
fn a_publish_is_read_and_written_back_byte_for_byte() {
    let random = &mut random();
    for round in 0..ROUNDS {
        let (topic, payload, (qos, other_qos), retain) = (text(random), text(random), qos(random), random.random());
        let packet_id = (qos != Qos::AtMostOnce).then(|| random.random_range(1..=u16::MAX));
        let (version, expiry) = if round % 2 == 0 { (Version::V3, None) } else { (Version::V5, Some(random.random())) };
        let bytes = if let Some(expiry) = expiry {
            let mut properties = vec![other::MessageExpiryInterval::new(expiry).unwrap().into()];
            properties.extend(forwarded_properties(random));
            let packet = v5_0::Publish::builder().topic_name(&*topic).unwrap().qos(other_qos).retain(retain);
            packet
                .packet_id(packet_id)
                .props(properties)
                .payload(payload.as_bytes())
                .build()
                .unwrap()
                .to_continuous_buffer()
        } else {
            let packet = v3_1_1::Publish::builder().topic_name(&*topic).unwrap().qos(other_qos).retain(retain);
            packet.packet_id(packet_id).payload(payload.as_bytes()).build().unwrap().to_continuous_buffer()
        };
        let frame = frame(&bytes, random);
        let Ok(Packet::Publish(read)) = decode(&frame, version) else { panic!("{frame:?}") };
        assert_eq!((&read.topic, &read.payload[..], read.qos, read.retain), (&topic, payload.as_bytes(), qos, retain));
        assert_eq!((read.packet_id, read.expiry_seconds), (packet_id.unwrap_or(0), expiry));
        let head = PublishHead {
            topic: &topic,
            qos,
            retain,
            is_duplicate: false,
            packet_id: read.packet_id,
            expiry_seconds: expiry,
            subscription_ids: &[],
            properties: &read.properties,
            payload_bytes: payload.len(),
        };
        let mut written = Vec::new();
        head.write(&mut written, version);
        assert_eq!(([&written, payload.as_bytes()].concat(), head.packet_len(version)), (bytes.clone(), bytes.len()));
        damage(&frame, random);
    }
}

#[test]
fn a_connect_is_read_with_its_will_and_its_limits() {
    let random = &mut random();
    for _ in 0..ROUNDS {
        let [id, user, password, topic, payload] = [(); 5].map(|()| text(random));
        let ((qos, other_qos), retain, clean, keep_alive) =
            (qos(random), random.random(), random.random(), random.random());
        let (expiry, window, delay) = (random.random(), random.random_range(1..=u16::MAX), random.random());
        let old = v3_1_1::Connect::builder().client_id(&*id).unwrap().clean_session(clean).keep_alive(keep_alive);
        let old = old.will_message(&*topic, &*payload, other_qos, retain).unwrap().user_name(&*user).unwrap();
        let new = v5_0::Connect::builder().client_id(&*id).unwrap().clean_start(clean).keep_alive(keep_alive);
        let new = new.will_message(&*topic, &*payload, other_qos, retain).unwrap().user_name(&*user).unwrap();
        let new = new.will_props(vec![other::WillDelayInterval::new(delay).unwrap().into()]).props(vec![
            other::SessionExpiryInterval::new(expiry).unwrap().into(),
            other::ReceiveMaximum::new(window).unwrap().into(),
        ]);
        let old = old.password(&*password).unwrap().build().unwrap().to_continuous_buffer();
        let new = new.password(&*password).unwrap().build().unwrap().to_continuous_buffer();
        for (bytes, limits) in [(old, (if clean { 0 } else { u32::MAX }, u16::MAX, 0)), (new, (expiry, window, delay))]
        {
            let frame = frame(&bytes, random);
            let read = decode_connect(&frame).unwrap();
            let (will, delay) = read.will.unwrap();
            assert_eq!((&read.client_id, read.clean_start, read.keep_alive_seconds), (&id, clean, keep_alive));
            assert_eq!((&read.user.unwrap(), &read.password.unwrap()[..]), (&user, password.as_bytes()));
            assert_eq!(
                (&will.topic, &will.payload[..], will.qos, will.retain),
                (&topic, payload.as_bytes(), qos, retain)
            );
            assert_eq!((read.session_expiry_seconds, read.receive_maximum, delay), limits);
            damage(&frame, random);
        }
    }
}

#[test]
fn a_subscribe_is_read_with_all_its_options() {
    let random = &mut random();
    for _ in 0..ROUNDS {
        let (packet_id, id) = (random.random_range(1..=u16::MAX), random.random_range(1..1 << 28));
        let (filter, (qos, other_qos), no_local, retain_as_published) =
            (text(random), qos(random), random.random(), random.random());
        let options = other::SubOpts::new().set_qos(other_qos).set_nl(no_local).set_rap(retain_as_published);
        let entry = other::SubEntry::new(&*filter, options.set_rh(other::RetainHandling::DoNotSendRetained)).unwrap();
        let packet = v5_0::Subscribe::builder().packet_id(packet_id).entries(vec![entry; 2]);
        let packet = packet.props(vec![other::SubscriptionIdentifier::new(id).unwrap().into()]).build().unwrap();
        let frame = frame(&packet.to_continuous_buffer(), random);
        let options =
            SubscriptionOptions { qos, no_local, retain_as_published, retain_handling: RetainHandling::Never, id };
        assert_eq!(
            decode(&frame, Version::V5),
            Ok(Packet::Subscribe { packet_id, filters: vec![(filter, options); 2] })
        );
        assert_eq!(SubscriptionOptions::from_byte(options.to_byte(), id), Ok(options));
        damage(&frame, random);
    }
}

#[test]
fn the_other_codec_reads_the_answers() {
    let random = &mut random();
    let mut body = |write: &dyn Fn(&mut Vec<u8>)| {
        let mut out = Vec::new();
        write(&mut out);
        frame(&out, random).body
    };
    let accepted = ConnAck {
        session_present: true,
        assigned_client_id: Some("id"),
        session_expiry_seconds: Some(5),
        receive_maximum: 7,
        packet_bytes_max: 2000,
        topic_alias_maximum: 3,
    };
    let (read, _) = v5_0::Connack::parse(&body(&|out| accepted.write(out, Version::V5))).unwrap();
    assert!(read.session_present() && read.props().contains(&other::MaximumPacketSize::new(2000).unwrap().into()));
    assert!(v3_1_1::Connack::parse(&body(&|out| accepted.write(out, Version::V3))).unwrap().0.session_present());
    let results = [Ok(Qos::ExactlyOnce), Err(Reason::NotAuthorized)];
    let (read, _) = v5_0::Suback::parse(&body(&|out| encode::suback(out, Version::V5, 9, &results))).unwrap();
    assert_eq!(
        (read.packet_id(), Vec::from_iter(read.reason_codes().into_iter().map(|it| it as u8))),
        (9, vec![2, 0x87])
    );
    let refused = body(&|out| encode::ack(out, Version::V5, AckKind::PubAck, 9, Reason::QuotaExceeded));
    assert_eq!(v5_0::Puback::parse(&refused).unwrap().0.reason_code().map(|it| it as u8), Some(0x97));
    for reason in
        [Reason::ServerUnavailable, Reason::SessionTakenOver, Reason::MaximumConnectTime, Reason::PacketTooLarge]
    {
        v5_0::Disconnect::parse(&body(&|out| encode::disconnect(out, Version::V5, reason))).unwrap();
    }
}

#[test]
fn a_packet_over_the_limit_is_refused_by_its_header() {
    let first_frame = |bytes: &'static [u8]| {
        let mut assembler = Assembler::default();
        assembler.push(Bytes::from_static(bytes));
        assembler.next_frame(131).map_err(|error| error.reason)
    };
    assert_eq!(first_frame(b"\x30\x80\x01"), Ok(None));
    assert_eq!(first_frame(b"\x30\x81\x01"), Err(Reason::PacketTooLarge));
    assert_eq!(first_frame(b"\x30\x80\x80\x80\x80"), Err(Reason::MalformedPacket));
}
