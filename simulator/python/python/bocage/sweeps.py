"""Sweeps on any ``concurrent.futures`` executor, such as a Dask cluster's."""

# PyArrow ships without type information.
# mypy: disable-error-code="import-not-found, import-untyped"

from __future__ import annotations

import json
import os
import warnings
from concurrent.futures import FIRST_COMPLETED, Executor, Future, ThreadPoolExecutor, wait
from contextlib import ExitStack, closing
from dataclasses import dataclass, field
from itertools import islice
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

import pyarrow as pa
import pyarrow.csv as csv
import pyarrow.parquet as pq

from . import _bocage
from .errors import ViolationWarning
from .run import Scenario, _check, _given

#: At most this many runs are submitted and not yet saved.
PENDING_MAX = 4096


@dataclass(frozen=True)
class Sweep:
    """The results of all variants and seeds."""

    #: The samples, as in ``measures.parquet``.
    table: pa.Table = field(repr=False)
    #: Each run's summary measures and counts, as in ``runs.csv``.
    runs: pa.Table = field(repr=False)
    #: As in ``manifest.json``: the build, and each variant's trace hashes, violated runs and missed means.
    manifest: dict[str, Any]


def sweep(
    scenario: Scenario,
    *,
    executor: Executor | None = None,
    seed: int | None = None,
    seeds: int | None = None,
    out: str | os.PathLike[str] | None = None,
) -> Sweep:
    """Run every variant in the scenario's ``[sweep.grid]`` with every seed, as ``bocage sim sweep`` does.

    Violations and missed means issue a :class:`ViolationWarning`. Ctrl-C cancels the runs that have not started.

    :param scenario: a path, TOML text or a dict.
    :param executor: computes the runs and is left open; by default, one thread per core. Its workers need the same
        wheel, but no shared file system. For Dask, pass ``client.get_executor()``.
    :param seed: the first seed, overriding ``[sweep]``.
    :param seeds: the number of seeds per variant, overriding ``[sweep]``.
    :param out: saves each run in this directory as it arrives. Repeat the call to resume.
    :raises ScenarioError: the scenario or one of its variants is invalid.
    :raises OSError: ``out`` cannot be written or belongs to another sweep.
    """
    _check(seed or 0, seeds)
    if executor is not None and not isinstance(executor, Executor):
        raise TypeError("executor must be a concurrent.futures.Executor; for Dask, pass client.get_executor()")
    given, start = _given(scenario)
    with ExitStack() as stack:
        directory = Path(stack.enter_context(TemporaryDirectory()) if out is None else out)
        study = _bocage.Study(given, start is _bocage.run_text, seed, seeds, str(directory))
        stack.enter_context(closing(study))
        if executor is None:
            executor = ThreadPoolExecutor(os.cpu_count())
            stack.callback(executor.shutdown, wait=False)
        _compute(study, executor)
        study.finish()
        done = _read(directory)
    for name, variant in done.manifest["variants"].items():
        violated = [f"{variant['violated']} of {variant['runs']} runs had violations"] if variant["violated"] else []
        for problem in violated + variant["missed"]:
            warnings.warn(f"{name}: {problem}", ViolationWarning, stacklevel=2)
    return done


def _compute(study: _bocage.Study, executor: Executor) -> None:
    jobs, missing = study.jobs, iter(study.missing())
    pending: dict[Future[bytes], tuple[int, int]] = {}
    try:
        while True:
            for variant, seed in islice(missing, PENDING_MAX - len(pending)):
                pending[executor.submit(_run_job, jobs[variant], seed)] = (variant, seed)
            if not pending:
                return
            done = wait(pending, return_when=FIRST_COMPLETED).done
            # Save the successes before a failure is raised.
            for future in sorted(done, key=lambda it: it.cancelled() or it.exception() is not None):
                study.save(*pending.pop(future), future.result())
    finally:
        for future in pending:
            future.cancel()


def _run_job(job: str, seed: int) -> bytes:
    """A module-level function, which every executor can pickle."""
    return _bocage.run_job(job, seed)


def _read(directory: Path) -> Sweep:
    types = csv.ConvertOptions(column_types={"seed": pa.uint64(), "unit": pa.string(), "value": pa.float64()})
    return Sweep(
        pq.read_table(directory / "measures.parquet"),
        csv.read_csv(directory / "runs.csv", convert_options=types),
        json.loads((directory / "manifest.json").read_bytes()),
    )
