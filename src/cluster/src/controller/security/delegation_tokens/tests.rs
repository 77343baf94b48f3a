use super::*;
use corelog_config::SecuritySettings;
use corelog_metadata::image::Provenance;
use corelog_metadata::loader::Loader;
use corelog_protocol::messages::FeatureLevelRecord;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

const LIFETIME_MS: i64 = 1000;
const RENEW_MS: i64 = 300;

struct Tokens {
    loader: Loader,
    config: TokenConfig,
}

impl Tokens {
    fn new(feature_level: i16) -> Self {
        let settings = SecuritySettings::of_properties([("delegation.token.secret.key", "key")]);
        let mut config = TokenConfig::load(&settings).unwrap().unwrap();
        (config.lifetime_ms_max, config.renew_period_ms) = (LIFETIME_MS, RENEW_MS);
        let mut tokens = Self { loader: Loader::default(), config };
        let records = vec![FeatureLevelRecord { name: "metadata.version".into(), feature_level }.into()];
        tokens.apply(Decision { records, response: () });
        tokens
    }

    fn apply<R>(&mut self, decision: Decision<R>) -> R {
        self.loader.apply(&decision.records, Provenance::default()).unwrap();
        decision.response
    }

    fn create(&mut self, id: usize, renewer: &str, lifetime_ms_max: i64) -> Result<DelegationTokenRecord, ErrorCode> {
        let [owner, requester, renewer] = ["owner", "requester", renewer].map(Principal::user);
        let new = NewToken { owner, requester, renewers: vec![renewer], lifetime_ms_max };
        self.apply(create(self.loader.image(), &self.config, &new, Uuid((id as u128).to_be_bytes()), TimestampMs(0)))
    }
}

#[test]
fn no_sequence_of_changes_revives_a_token_or_takes_it_past_its_lifetime() {
    const PERIODS: [i64; 7] = [i64::MIN, 0, 150, 299, 700, 5000, i64::MAX];
    for seed in 0..500 {
        let (mut rng, mut tokens) = (StdRng::seed_from_u64(seed), Tokens::new(30));
        let token = tokens.create(1, "renewer", *PERIODS.choose(&mut rng).unwrap()).unwrap();
        assert!(token.max_timestamp <= LIFETIME_MS && token.expiration_timestamp <= RENEW_MS, "seed {seed}");
        let (mut expiry, mut now) = (Some(token.expiration_timestamp), 0);
        while now < 2 * LIFETIME_MS {
            now += rng.random_range(0..100);
            let name = *["owner", "renewer", "requester", "stranger"].choose(&mut rng).unwrap();
            let (period, renews) = (*PERIODS.choose(&mut rng).unwrap(), rng.random_bool(0.8));
            let change = if renews { ExpiryChange::Renew(period) } else { ExpiryChange::Expire(period) };
            let (image, config, removes) = (tokens.loader.image(), &tokens.config, !renews && period < 0);
            let id = config.find(image, &config.hmac(&token.token_id));
            let answer = tokens.apply(change_expiry(
                image,
                config,
                id.as_deref(),
                &Principal::user(name),
                change,
                TimestampMs(now),
            ));
            let may = matches!(name, "owner" | "renewer") && expiry.is_some_and(|expiry| removes || now <= expiry);
            assert_eq!(answer.is_ok(), may, "seed {seed}: {name} {change:?} at {now}");
            if let Ok(new) = answer {
                assert!(removes || (new <= token.max_timestamp && (!renews || new <= now + RENEW_MS)), "seed {seed}");
                expiry = (!removes).then_some(new);
            }
            if rng.random_bool(0.1) {
                tokens.apply(sweep(tokens.loader.image(), TimestampMs(now)));
                expiry = expiry.filter(|expiry| now <= *expiry);
            }
            let stored = tokens.loader.image().delegation_token(&token.token_id);
            assert_eq!(stored.map(|token| token.expiration_timestamp), expiry, "seed {seed}");
        }
    }
}

#[test]
fn the_size_and_number_of_tokens_and_one_sweep_are_bounded() {
    let mut tokens = Tokens::new(30);
    tokens.config.tokens_max = SWEPT_MAX + 1;
    assert_eq!(tokens.create(0, &"r".repeat(PRINCIPALS_BYTES_MAX), -1), Err(ErrorCode::PolicyViolation));
    assert_eq!((0..SWEPT_MAX + 5).filter(|id| tokens.create(*id, "r", -1).is_ok()).count(), SWEPT_MAX + 1);
    let swept = [(); 3].map(|()| tokens.apply(sweep(tokens.loader.image(), TimestampMs(LIFETIME_MS))));
    assert_eq!(swept, [SWEPT_MAX, 1, 0]);
}

#[test]
fn an_old_metadata_version_gets_no_token_records() {
    assert_eq!(Tokens::new(METADATA_VERSION_MIN - 1).create(0, "r", -1), Err(ErrorCode::UnsupportedVersion));
}
