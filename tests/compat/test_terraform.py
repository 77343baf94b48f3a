"""docs/operate/AS_CODE.md, followed as it is written.

TERRAFORM names the program, `terraform` by default. The cluster's network reaches no registry, so TERRAFORM_PLUGINS names a directory with the provider,
as `terraform providers mirror` writes it."""

import os
import shlex
import shutil

from scenarios.cluster.test_cluster_setup import follow, wait_until_healthy

from harness import manual

PAGE = "docs/operate/AS_CODE.md"


def test_a_team_comes_changes_and_leaves(network):
    workstation, program = network.workstation, shutil.which(os.environ.get("TERRAFORM", "terraform"))
    follow(network, workstation.shell("corelog cluster-setup create localhost localhost localhost").out)
    for port in 9644, 9645, 9646:
        wait_until_healthy(workstation, port)
    plugins = shlex.quote(f"-plugin-dir={os.environ['TERRAFORM_PLUGINS']}")
    options = f"CHECKPOINT_DISABLE=1 TF_CLI_ARGS=-no-color TF_CLI_ARGS_init={plugins} TF_CLI_ARGS_apply=-auto-approve"
    workstation.install({"terraform": f'{options} exec {shlex.quote(program)} "$@"'})
    file, text = workstation.home / "main.tf", manual.example(PAGE, "hcl", {"kafka1.example.com": "localhost"})
    file.write_text(text)
    steps = manual.example(PAGE, "sh apply")
    assert "6 added" in workstation.shell(steps).out
    assert workstation.shell(manual.example(PAGE, "sh first-record")).out == "hello\n"
    assert not workstation.succeeds("corelog topics --command-config cluster/users/payments.properties --create --topic other")
    state = (workstation.home / "terraform.tfstate").read_text()
    for name in "admin", "users/payments":
        assert workstation.shell(f"sed -n 's/^sasl.password=//p' cluster/{name}.kcat").out.strip() not in state

    exports = "".join(line for line in steps.splitlines(keepends=True) if line.startswith("export"))
    terraform = lambda arguments: workstation.shell(f"{exports}terraform {arguments}", check=False)
    workstation.shell("corelog cluster-setup change-password payments; corelog cluster-setup change-password admin")
    assert "No changes" in terraform("plan").out
    workstation.shell("corelog configs --command-config cluster/admin.properties --alter --topic payments.orders --add-config retention.ms=1000000")
    assert "1 to change" in terraform("plan").out
    file.write_text(text.replace("= 6", "= 3"))
    assert "prevent_destroy" in terraform("plan").err
    file.write_text(text.replace("= 6", "= 8").replace("10000000", "5000000"))
    assert "1 added, 1 changed, 1 destroyed" in terraform("apply").out

    file.write_text(text[: text.index("variable")] + text[text.index('resource "kafka_topic"') :].replace("= 6", "= 8"))
    assert "5 destroyed" in terraform("apply").out
    removed = workstation.shell("corelog cluster-setup remove-user payments").out
    assert [line.split()[1] for line in removed.splitlines() if line.startswith("- ")] == ["file"] * 3
