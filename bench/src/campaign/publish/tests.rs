use super::*;
use crate::campaign::plan::Plan;
use crate::campaign::result::tests::run;

fn rendered(table: &str, runs: &[Run]) -> Result<(String, Vec<(std::path::PathBuf, String)>), String> {
    render::table(
        &toml::from_str(&format!("name='t'\ntext='Text.'\n{table}")).unwrap(),
        &result::series(runs),
        Some("A machine"),
    )
}

#[test]
fn every_table_of_the_manual_has_its_workloads_and_markers() {
    let checkout = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let manual = Manual::read(&checkout.join(MANUAL)).unwrap();
    for table in manual.select(&[]).unwrap() {
        table.pages().for_each(|page| page::check(&checkout.join(page), &table.name).unwrap());
    }
    let tables = manual.select(&["capacity", "everyday", "chart"].map(String::from)).unwrap();
    let mut brokers: Vec<_> =
        by_brokers(manual.items(&tables)).iter().map(|item| item.workload().map(Needs::of)).collect();
    brokers.dedup();
    assert_eq!(brokers.len(), 2, "the capacity and the chart share a JVM");
}

#[test]
fn a_cell_has_median_spread_and_marks_and_a_ratio_pairs_the_rounds() {
    let kafka = |cost| Run { figures: [("machine % busy".to_owned(), 97.0)].into(), ..run("w", "Kafka", cost, 1.0) };
    let runs = [(1.0, 10.0), (3.0, 4.0), (2.0, 8.0)]
        .map(|(ours, theirs)| [run("w", "corelog", ours, 1.0), kafka(theirs)])
        .concat();
    let (text, _) = rendered("rows=[{workload='w', figure='CPU'}]", &runs).unwrap();
    assert!(text.contains("\n| w | 2 (1–3) | 8 (4–10) † | 0.25 (0.1–0.75) |\n"), "{text}");
    assert!(text.contains("of 3 runs. A machine.\n† "), "{text}");
    assert!(rendered("rows=[{workload='w', figure='unknown'}]", &runs).is_err());
}

/// corelog has its highest figure on XFS, and its highest ratio to Kafka on ext4.
fn variants() -> [Run; 2] {
    [("corelog", 123_456.0, 200_000.0), ("Kafka", 200_000.0, 800_000.0)].map(|(server, ext4, xfs)| Run {
        figures: [("rate: ext4", ext4), ("rate: xfs", xfs), ("other", 1.0)].map(|(k, v)| (k.to_owned(), v)).into(),
        conditions: "For 0.5 s. Warm.".to_owned(),
        ..run("w", server, 1.0, 1.0)
    })
}

#[test]
fn a_row_can_stand_for_all_variants_of_a_figure_or_for_the_least_favourable() {
    let titles = |keys: &str| {
        let (text, _) = rendered(&format!("rows=[{{workload='w', title='R', {keys}}}]"), &variants()).ok()?;
        Some(
            Vec::from_iter(text.lines().filter_map(|line| Some(line.strip_prefix("| R ")?.split_once(" |")?.0)))
                .concat(),
        )
    };
    assert_eq!(titles("figure='rate: *'").unwrap(), "(ext4)(xfs)");
    assert_eq!(titles("figure='rate: *', worst='highest'").unwrap(), "(ext4)");
    assert_eq!(titles("figure='rate: *', worst='lowest'").unwrap(), "(xfs)");
    assert_eq!(titles("figure='unknown: *', worst='lowest'"), None);
}

#[test]
fn the_caption_has_the_conditions_of_the_runs_once() {
    let (text, _) = rendered("rows=[{workload='w', figure='other'}]", &variants()).unwrap();
    assert!(text.ends_with("one run. For 0.5 s. Warm. A machine."), "{text}");
}

#[test]
fn sizing_gets_the_lowest_published_capacity() {
    let table = "all={workload='w'}\nsizing={file='s', records=[[100, 'rate: *']]}\nrows=[{figure='rate: *'}]";
    let (text, files) = rendered(table, &variants()).unwrap();
    assert!(text.contains("| 123,000 |") && files[0].1.ends_with("\n100\t123000\n"), "{text} {files:?}");
    assert_eq!(
        [0.0, 0.0456, 12.34, 999.9, 1_234_567.0].map(render::number),
        ["0", "0.046", "12.3", "1,000", "1,230,000"]
    );
}

#[test]
fn only_the_text_between_the_markers_of_the_table_changes() {
    let page = |a| format!("x\n<!-- bench a -->{a}<!-- /bench a -->\n<!-- bench a-b -->old<!-- /bench a-b -->\n");
    assert_eq!(page::replaced(&page("old"), "a", "new").unwrap(), page("\n\nnew\n\n"));
    for wrong in ["", "<!-- bench a -->", "<!-- /bench a --><!-- bench a -->", &page("").repeat(2)] {
        assert!(page::replaced(wrong, "a", "new").is_err(), "{wrong}");
    }
}

#[test]
fn only_the_introduction_of_a_page_can_name_the_setup_for_all_tables() {
    let page = "Measured on Linux 7, ext4.\n<!-- bench a -->Linux 8, xfs.<!-- /bench a -->";
    let named = ["Linux 7, ext4", "Linux 7, ext", "Linux 8, xfs"].map(|setup| page::names_setup(page, setup));
    assert_eq!(named, [true, false, false]);
}

#[test]
fn a_campaign_resumes_from_the_latest_runs_of_the_same_build_flags_and_machine() {
    let plan = Plan::parse("[[workload]]\nname='w'\nkind='produce'").unwrap();
    let round = |round, cost| Run { round, ..run("w", "corelog", cost, 1.0) };
    let mut saved = vec![round(1, 1.0), round(2, 1.0), round(3, 1.0), round(1, 2.0), round(2, 2.0)];
    saved.push(Run { build: "other".to_owned(), ..round(3, 3.0) });
    saved.push(Run { args: Vec::new(), ..round(3, 3.0) });
    saved.push(Run { machine: Machine { cpus: 64, ..Machine::default() }, ..round(3, 3.0) });
    assert_eq!(resumable(saved, &plan.items, "", &Machine::default()), [round(1, 2.0), round(2, 2.0)]);
}
