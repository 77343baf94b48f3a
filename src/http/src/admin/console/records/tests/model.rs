//! A search, prefilter included, must find the same records as decoding each with `serde_json` and testing the tree.
//! Records with a schema need a broker: `tests/scenarios/console/test_console_conditions.py` does the same for them.

use super::*;
use rand::seq::IndexedRandom;
use serde_json::Value;

const NAMES: [&str; 4] = ["price", "Price", "größe", "k"];
const WORDS: [&str; 12] =
    ["Zürich", "ZÜRICH", "rich", "東京", "😀", "a/b", "x\"y", "x\\y", "x\ny", "οδός", "ΟΔΌΣ", "it's"];
/// In hundredths. Floats hold these exactly, so the model can use them.
const NUMBERS: [i64; 9] = [0, 25, -25, 950, -950, 10_000, 100_000, 471_100, 123_456_775];

type Test = Box<dyn Fn(&Value) -> bool>;
type Fold = fn(&str) -> String;

struct Generator(StdRng);

impl Generator {
    fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        *choices.choose(&mut self.0).unwrap()
    }

    fn number(&mut self) -> String {
        let hundredths = self.pick(&NUMBERS);
        let number = hundredths as f64 / 100.0;
        match self.0.random_range(0..4) {
            0 => format!("{number}"),
            1 => format!("{number:.3}"),
            2 => format!("{number:E}"),
            _ => format!("{hundredths}e-2"),
        }
    }

    fn string(&mut self, text: &str) -> String {
        let share = self.pick(&[0.0, 0.0, 0.3, 1.0]);
        let spell = |c: char| match (self.0.random_bool(share), self.0.random(), c) {
            (true, true, _) => c.encode_utf16(&mut [0; 2]).iter().map(|it| format!("\\u{it:04x}")).collect(),
            (true, false, _) => c.encode_utf16(&mut [0; 2]).iter().map(|it| format!("\\u{it:04X}")).collect(),
            (_, true, '/') | (_, _, '"' | '\\') => format!("\\{c}"),
            (_, _, '\n') => "\\n".to_owned(),
            _ => c.to_string(),
        };
        format!("\"{}\"", String::from_iter(text.chars().map(spell)))
    }

    fn word(&mut self) -> String {
        let word = self.pick(&WORDS);
        self.string(word)
    }

    fn value(&mut self, depth: usize) -> String {
        let number = self.number();
        match self.0.random_range(0..if depth < 3 { 7 } else { 5 }) {
            0 => number,
            1 => self.string(&number),
            2 | 3 => self.word(),
            4 => "null".into(),
            5 => format!("[{}]", Vec::from_iter((0..self.pick(&[0, 1, 3])).map(|_| self.value(depth + 1))).join(" ,")),
            _ => self.object(depth + 1),
        }
    }

    fn object(&mut self, depth: usize) -> String {
        let names = Vec::from_iter(NAMES.into_iter().filter(|_| self.0.random()));
        let members = names.iter().map(|name| format!("{}: {}", self.string(name), self.value(depth)));
        format!("{{{}}}", Vec::from_iter(members).join(",\n"))
    }

    fn comparison(&mut self, fold: Fold) -> (String, Test) {
        let sign = self.pick(&["=", "=", "=", "!=", "<", "<=", ">", ">="]);
        let accepts = move |order: Option<std::cmp::Ordering>| match (sign, order) {
            ("!=", _) => order.is_none_or(|it| it.is_ne()),
            (_, order) => order.is_some_and(|it| sign.contains(['<', '=', '>'][(it as i8 + 1) as usize])),
        };
        let (number, word) = (self.number(), self.pick(&WORDS));
        let (wanted, quoted) = (number.parse::<f64>().unwrap(), self.string(word));
        let by_number = move |it: &Value| it.as_f64().or_else(|| it.as_str()?.parse().ok())?.partial_cmp(&wanted);
        let by_text = move |it: &Value| Some(fold(it.as_str()?).cmp(&fold(word)));
        let contains = move |it: &Value| it.as_str().is_some_and(|it| fold(it).contains(&fold(word)));
        match self.0.random_range(0..7) {
            0 => ("exists".into(), Box::new(|_| true)),
            1 => (format!("contains {quoted}"), Box::new(contains)),
            2 | 3 => (format!("{sign} {quoted}"), Box::new(move |it| accepts(by_text(it)))),
            _ => (format!("{sign} {number}"), Box::new(move |it| accepts(by_number(it)))),
        }
    }

    fn expression(&mut self, fold: Fold, depth: usize) -> (String, Test) {
        if depth == 3 || self.0.random_bool(0.6) {
            let mut path = vec![self.pick(&NAMES)];
            path.extend(self.pick(&[None, None, None, Some("1"), Some("price")]));
            let (text, test) = self.comparison(fold);
            return (format!("{} {text}", path.join(".")), Box::new(move |it| any_at(it, &path, fold, &test)));
        }
        let ((a, first), (b, second)) = (self.expression(fold, depth + 1), self.expression(fold, depth + 1));
        match self.0.random_range(0..3) {
            0 => (format!("not ({a})"), Box::new(move |it| !first(it))),
            1 => (format!("{a} and {b}"), Box::new(move |it| first(it) && second(it))),
            _ => (format!("({a} or {b})"), Box::new(move |it| first(it) || second(it))),
        }
    }
}

fn any_at(value: &Value, path: &[&str], fold: Fold, test: &Test) -> bool {
    match (value, path) {
        (Value::Array(all), ["1", rest @ ..]) => all.get(1).is_some_and(|it| any_at(it, rest, fold, test)),
        (Value::Array(all), _) if !all.is_empty() => all.iter().any(|it| any_at(it, path, fold, test)),
        (Value::Object(all), [first, rest @ ..]) => {
            all.iter().any(|(name, it)| fold(name) == fold(first) && any_at(it, rest, fold, test))
        }
        _ => path.is_empty() && test(value),
    }
}

fn any_string(value: &Value, test: &dyn Fn(&str) -> bool) -> bool {
    match value {
        Value::Array(all) => all.iter().any(|it| any_string(it, test)),
        Value::Object(all) => all.values().any(|it| any_string(it, test)),
        _ => value.as_str().is_some_and(test),
    }
}

#[test]
fn a_search_finds_the_same_records_as_decoding_and_testing_each() {
    let (mut random, mut log, mut decoded) = (Generator(seeded()), Vec::new(), Vec::new());
    for _ in 0..80 {
        // Small batches, so that no other record gets a match through the prefilter.
        let mut batch = BatchBuilder::new(Offset(decoded.len() as i64));
        for _ in 0..random.pick(&[1, 1, 1, 3]) {
            let (key, value, header) = (random.word(), random.object(1), random.pick(&WORDS));
            batch.append(
                TimestampMs(1),
                Some(key.as_bytes()),
                Some(value.as_bytes()),
                &[("h", Some(header.as_bytes()))],
            );
            decoded.push((serde_json::from_str::<String>(&key).unwrap(), value.parse::<Value>().unwrap(), header));
        }
        log.push(batch.build());
    }
    let (logs, mut matches, mut skipped) = ([log], 0, 0);
    for _ in 0..600 {
        let ignores_case = random.0.random();
        let fold: Fold = if ignores_case { |it| it.to_lowercase().replace('ς', "σ") } else { str::to_owned };
        let [text, key, header] = [0.3, 0.1, 0.1].map(|it| random.0.random_bool(it).then(|| random.pick(&WORDS)));
        let (field, test) = random.0.random_bool(0.8).then(|| random.expression(fold, 0)).unzip();
        let is_match = |(its_key, value, its_header): &(String, Value, &str)| {
            let has_text = |it: &str| text.is_none_or(|text| fold(it).contains(&fold(text)));
            (has_text(its_key) || has_text(its_header) || any_string(value, &has_text))
                && key.is_none_or(|it| fold(it) == fold(its_key))
                && header.is_none_or(|it| fold(it) == fold(its_header))
                && test.as_ref().is_none_or(|test| test(value))
        };
        let expected = Vec::from_iter((0..decoded.len()).rev().filter(|at| is_match(&decoded[*at])));
        let (text, key, header) = (text.map(Into::into), key.map(Into::into), header.map(|it| format!("h={it}")));
        let query = Query { text, key, header, field, ignores_case, ..Query::default() };
        let (described, filter) = (format!("{query:?}"), Filter::new(query).unwrap());
        assert_eq!(
            Vec::from_iter(search(&logs, &filter).0.iter().map(|it| it.offset as usize)),
            expected,
            "{described}"
        );
        matches += expected.len();
        skipped += logs[0].iter().filter(|batch| !filter.may_match_in(batch)).count();
    }
    assert!(matches > 3000 && skipped > 3000, "{matches} matches, and {skipped} batches skipped by the prefilter");
}
