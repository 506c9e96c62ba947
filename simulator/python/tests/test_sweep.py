"""A sweep gives the same results on any executor."""

from concurrent.futures import ProcessPoolExecutor, ThreadPoolExecutor
from multiprocessing import get_context
from pathlib import Path

import pytest
from distributed import Client, LocalCluster

import bocage

LAB = """\
name = "lab"
duration_s = 5
settle_s = 45
population = [{ jurisdiction = "FR", operators = 3 }]
app = [{ name = "shop" }]
sweep = { seeds = 2, grid = { "population.0.price" = [1, 2.5] } }
"""


@pytest.fixture(scope="module")
def local() -> bocage.Sweep:
    return bocage.sweep(LAB)


def assert_same(one: bocage.Sweep, other: bocage.Sweep) -> None:
    assert one.table.equals(other.table) and one.runs.equals(other.runs)
    assert one.manifest["variants"] == other.manifest["variants"]


def test_each_variant_runs_with_each_seed(local: bocage.Sweep) -> None:
    costs = [row["value"] for row in local.runs.to_pylist() if row["measure"] == "cost_cents_per_hour"]
    assert sorted(costs) == [0.197, 0.197, 0.491, 0.491]
    hashes = local.manifest["variants"]["population.0.price=1"]["trace_hashes"]
    assert hashes["2"] == bocage.run(LAB, seed=2).manifest["trace_hash"]


def test_a_dask_cluster_gives_the_results_of_one_machine(local: bocage.Sweep) -> None:
    # The scheduler serves health checks even without a dashboard, by default on all interfaces.
    scheduler = {"dashboard": False, "dashboard_address": "127.0.0.1:0"}
    cluster = LocalCluster(
        n_workers=2, threads_per_worker=1, host="127.0.0.1", dashboard_address=None, scheduler_kwargs=scheduler
    )
    with cluster, Client(cluster) as client:
        assert_same(bocage.sweep(LAB, executor=client.get_executor()), local)
        with pytest.raises(TypeError, match="get_executor"):
            bocage.sweep(LAB, executor=client)


def test_a_sweep_resumes_after_its_executor_failed(local: bocage.Sweep, tmp_path: Path) -> None:
    file, out = tmp_path / "lab.toml", tmp_path / "out"
    file.write_text(LAB)
    with ThreadPoolExecutor(1) as threads:
        bocage.sweep(file, executor=threads, seeds=1, out=out)
    with pytest.raises(RuntimeError, match="shutdown"):
        bocage.sweep(file, executor=threads, out=out)
    with ProcessPoolExecutor(1, get_context("spawn")) as processes:
        resumed = bocage.sweep(file, executor=processes, out=out)
    assert resumed.manifest["found"] == 2
    assert_same(resumed, local)
    with pytest.raises(OSError, match="different sweep"):
        bocage.sweep(LAB.replace("2.5", "3"), out=out)


def test_mistakes_raise_and_violations_warn() -> None:
    with pytest.raises(bocage.ScenarioError, match="price = -1"):
        bocage.sweep(LAB.replace("2.5", "-1"))
    with pytest.raises(ValueError, match="at least 1"):
        bocage.sweep(LAB, seeds=0)
    with pytest.warns(bocage.ViolationWarning, match="price=2.5: 1 of 1 runs"):
        bocage.sweep(LAB + 'expect = [{ measure = "cost_cents_per_hour", at_most = 0.3 }]', seeds=1)
