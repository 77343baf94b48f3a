//! From corelog's service back to Kafka's.

use super::session::{Session, Stop, SwitchArguments, refuse_any};
use super::step::Step;
use super::take_over::switch;
use crate::commands::{Style, Tool};
use crate::switch::state::{Phase, State};
use crate::switch::systemd::{Activity, CORELOG_UNIT, Unit, delete_file, program_of, systemctl};
use crate::switch::unit_text::DROP_IN;
use clap::{Args, FromArgMatches};
use corelog_ring::{clock, fs};
use std::path::Path;

pub const TOOL: Tool = Tool {
    name: "hand-back",
    script: "",
    about: "Returns the node to the Apache Kafka service that was taken over. Exit code: 0 done, 1 refused, 2 failed to run",
    style: Style::Check,
    arguments: Arguments::augment_args,
    run: |matches, streams| {
        let arguments = Arguments::from_arg_matches(matches)?;
        Session::run(&arguments.switch, streams, |session| hand_back(session, &arguments))
    },
};

#[derive(Debug, Args)]
struct Arguments {
    /// Only say whether it is possible; change nothing
    #[arg(long)]
    check: bool,
    /// Kafka has been replaced by a release that reads the cluster's feature levels
    #[arg(long)]
    kafka_is_upgraded: bool,
    #[command(flatten)]
    switch: SwitchArguments,
}

fn hand_back(session: &mut Session<'_, '_>, arguments: &Arguments) -> Result<(), Stop> {
    let Some(mut state) = State::read()? else {
        return Err(Stop::Refused(
            "No service was taken over on this machine. See \"Going back\" in docs/start/MIGRATION.md.".into(),
        ));
    };
    if arguments.kafka_is_upgraded {
        state.node.feature_levels.clear();
    }
    if Unit::show(&state.kafka.unit)?.activity() != Activity::Running {
        check_kafka(session, &state)?;
    }
    let was_running = Unit::show(CORELOG_UNIT)?.activity() == Activity::Running;
    if was_running {
        // A node that does not answer is a reason to go back.
        let observed = session.step(&state.kafka, &state.node, Step::Observe, None).map(|it| it.observation);
        session.check_spared(&observed.as_ref().map_or_else(|why| vec![why.clone()], |it| it.objections.clone()))?;
        (state.before, state.stopped_at_ms) = (observed.ok(), clock::now().wall.0);
    } else if state.phase == Phase::TakenOver {
        state.stopped_at_ms = clock::now().wall.0;
    }
    if arguments.check {
        session.say(format!("Nothing was changed. Repeat the command without --check to start {}.", state.kafka.unit));
        return Ok(());
    }
    match return_to_kafka(session, state.clone()) {
        Err(Stop::Failed(why) | Stop::Refused(why)) if was_running && Unit::show(&state.kafka.unit)?.has_stopped() => {
            session.say(format!("{why}\nKafka did not start. Taking the node over again."));
            let unit = state.kafka.unit.clone();
            switch(session, State { phase: Phase::TakingOver, ..state }, true)?;
            Err(Stop::Refused(format!("Kafka did not start, and corelog runs again. See journalctl -u {unit}")))
        }
        Err(Stop::Failed(why)) => {
            let unit = &state.kafka.unit;
            Err(format!("{why}\nRepeat this command, or undo it with corelog takeover --service {unit}").into())
        }
        outcome => outcome,
    }
}

pub fn check_kafka(session: &mut Session<'_, '_>, state: &State) -> Result<(), Stop> {
    let mut problems = session.step(&state.kafka, &state.node, Step::CheckHandBack, None)?.problems;
    match Unit::show(&state.kafka.unit)?.get("LoadState") {
        "loaded" => {
            let program = program_of(&state.kafka.unit)?;
            let is_gone = program.starts_with('/') && !fs::exists(Path::new(&program));
            problems.extend(is_gone.then(|| format!("{} starts {program}, which does not exist.", state.kafka.unit)));
        }
        // Disabling has removed its link.
        "not-found" if fs::exists(Path::new(&state.kafka.unit_file)) => {}
        other => problems.push(format!("systemd cannot start {}: it is {other}.", state.kafka.unit)),
    }
    refuse_any("Kafka cannot take the node, and was not started", &problems)
}

pub fn return_to_kafka(session: &mut Session<'_, '_>, mut state: State) -> Result<(), Stop> {
    state.phase = Phase::HandingBack;
    state.write()?;
    let kafka = &state.kafka;
    if Unit::show(&kafka.unit)?.activity() != Activity::Running {
        session.stop(CORELOG_UNIT)?;
        let replayed = session.step(kafka, &state.node, Step::ReplayJournal, None)?;
        refuse_any("Kafka was not started", &replayed.problems)?;
    }
    systemctl(&["enable", &kafka.unit]).or_else(|_| systemctl(&["enable", &kafka.unit_file]))?;
    systemctl(&["disable", CORELOG_UNIT])?;
    delete_file(Path::new(DROP_IN))?;
    systemctl(&["daemon-reload"])?;
    if !session.start(&kafka.unit)? {
        let unit = &kafka.unit;
        return Err(format!("{unit} did not start. See journalctl -u {unit}.").into());
    }
    let lower = session.await_return(&state, &kafka.unit)?;
    State::remove()?;
    refuse_any(
        "Kafka runs the node, but offsets went back. A reset or a deletion meanwhile has that effect too",
        &lower,
    )?;
    session.say(format!("{} runs the node now.", kafka.unit));
    Ok(())
}
