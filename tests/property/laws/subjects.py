"""The whole copies on which the laws are tried. A new plant, recording or simulated case joins them by itself."""

import json
import random
import shutil
from functools import partial
from pathlib import Path
from shutil import unpack_archive

from pipeline.settings import config
from pipeline.settings.config import Config
from tests.applications.by_count import test_faulty_services
from tests.applications.by_count.test_recorded_services import FOLDERS, declare
from tests.applications.by_id.pipelines.simulated_pipelines import MAX_DELAY_MS, Pipeline
from tests.applications.by_position import plain_consumers, test_spark_jobs
from tests.applications.simulated import Broker, Service
from tests.defects.record import RECORDINGS, read_truth
from tests.defects.scenario import list_cases
from tests.property import model_faults, model_output
from tests.property.model_hardships import hard_life
from tests.support.plant import PLANTS, plant
from tests.support.recordings import all_recordings, recording

LIVES = 12


def _write_plant(name, logs):
    planted = plant(name, recording(PLANTS[name].recording) / "logs", logs)
    return Config(deep=planted.must["code"] == "content_duplicate")


def _copy_recording(folder, logs):
    shutil.copytree(folder / "logs", logs)
    return Config()


def _unpack_services(folder, logs):
    unpack_archive(next(folder.glob("logs.tar.*")), logs.parent)
    services = json.loads((folder / "truth.json").read_text())["applications"]
    return Config(applications=list(map(declare, services)))


def _unpack_defect(name, side, logs):
    folder = RECORDINGS / name
    unpack_archive(folder / f"{side}.tar.gz", logs.parent)
    declared = folder / "audit.yaml"
    file = str(shutil.copy(declared, logs.parent)) if declared.exists() else None
    return config.load(file, read_truth(folder, side)["settings"])


def _write_life(seed, logs):
    """A healthy life, copied from stopped brokers, as a crash image, or while they run."""
    model, rng = hard_life(seed), random.Random(seed)
    copy = (
        model_output.at_once(model),
        model_output.at_once(model, model.now - rng.randint(0, 80_000), is_clean=False),
        model_output.while_running(model, rng),
    )[seed % 3]
    model_output.write(model, copy, logs, rng=rng)
    return Config(copy_started_ms=min(copy.moments.values()) if seed % 2 else None)


def _write_faulty_life(fault, logs):
    seed, model, _ = next(model_faults.plant(fault))
    model_output.write(model, model_output.at_once(model), logs, rng=random.Random(seed))
    return Config()


def _write_service(name, logs):
    happen, options, copy, applications, _ = test_faulty_services.CASES[name]
    broker = Broker(random.Random(name))
    happen(Service(broker, "app", **options))
    broker.write(logs, **copy)
    return Config(applications=applications)


def _write_consumers(logs):
    plain_consumers.write_consumers(logs)
    return Config(applications=[{"group": name} for name in plain_consumers.CASES])


def _write_jobs(logs):
    test_spark_jobs.write_logs(logs)
    return test_spark_jobs.declare_jobs(logs.parent)


def _write_pipelines(logs):
    """Of two pipelines from topic to topic, one loses and repeats records."""
    broker = Broker(random.Random(0))
    correct, faulty = (Pipeline(broker, kind, kind).run() for kind in ("plain", "transactional"))
    faulty.run(lambda records: records[1:] + records[-1:])
    for _ in range(2):
        broker.now_ms += MAX_DELAY_MS
        correct.run()
        faulty.run()
    broker.write(logs)
    return Config(applications=[each.declare(None, logs.parent) for each in (correct, faulty)])


def _name_by_number(folder: Path):
    return folder.name.partition("-")[0]


SUBJECTS = {
    **{f"plant-{name}": partial(_write_plant, name) for name in PLANTS},
    **{
        f"recording-{_name_by_number(folder)}": partial(_copy_recording, folder)
        for folder in all_recordings()
    },
    **{
        f"services-{_name_by_number(folder)}": partial(_unpack_services, folder)
        for folder in FOLDERS
    },
    **{f"{name}-{side}": partial(_unpack_defect, name, side) for name, side in list_cases()},
    **{f"life-{seed}": partial(_write_life, seed) for seed in range(LIVES)},
    **{f"life-{fault}": partial(_write_faulty_life, fault) for fault in model_faults.FAULTS},
    **{f"service-{name}": partial(_write_service, name) for name in test_faulty_services.CASES},
    "consumers": _write_consumers,
    "spark-jobs": _write_jobs,
    "pipelines": _write_pipelines,
}
"""Each function writes a copy to the new folder `logs` that it gets, and returns the settings for its audit."""
