"""Installs and starts the engines that the benchmarks and e2e/engines use."""
import contextlib
import hashlib
import pathlib
import shutil
import string
import subprocess
import tempfile
import zipfile
from collections.abc import Iterator, Mapping

import programs
from ports import free_port

ROOT = pathlib.Path(__file__).resolve().parent.parent
EXAMPLES = ROOT / "examples/engines"
TRINO, PRESTO = "476", "0.284"


def python_environment(build: pathlib.Path, name: str) -> pathlib.Path:
    """@name is engines, training, tensorflow, airflow, tables, spark, spark4 or lightning."""
    requirements = EXAMPLES / ("requirements.txt" if name == "engines" else f"requirements-{name}.txt")
    if name == "tables":
        requirements = ROOT / "e2e/gateway/tables-requirements.txt"
    elif name in ("spark", "spark4"):
        requirements = ROOT / f"bench/{name}-requirements.txt"
    elif name == "lightning":
        requirements = ROOT / "bench/lightning-requirements.txt"
    subprocess.run(["sh", ROOT / "mk/venv.sh", build, name, requirements], check=True)
    return (build / name).resolve()


def maven(artifact: str) -> pathlib.Path:
    """The jar GROUP:NAME:VERSION, or the top directory of the archive GROUP:NAME:VERSION:TYPE."""
    _, name, version, *archive = artifact.split(":")
    target: pathlib.Path = programs.cache_folder() / f"{name}-{version}{'' if archive else '.jar'}"
    if not target.exists():
        if not shutil.which("mvn"):
            raise programs.Missing(f"{name} is installed with Maven (apt-get install maven)")
        with tempfile.TemporaryDirectory(dir=target.parent) as work:
            subprocess.run(["mvn", "-q", "-B", "dependency:copy", f"-Dartifact={artifact}", f"-DoutputDirectory={work}"],
                           cwd=work, check=True)
            if archive == ["zip"]:  # shutil skips names that contain ".."
                with zipfile.ZipFile(f"{work}/{target.name}.zip") as packed:
                    packed.extractall(work)
            elif archive:
                shutil.unpack_archive(f"{work}/{target.name}.{archive[0]}", work)
            pathlib.Path(work, target.name).rename(target)
    return target


def class_path(*artifacts: str) -> str:
    """The jars GROUP:NAME:VERSION[:CLASSIFIER] with all that they depend on. An artifact that starts with "-" is left out of that."""
    target: pathlib.Path = programs.cache_folder() / f"class-path-{hashlib.sha256(' '.join(artifacts).encode()).hexdigest()[:16]}"

    def elements(artifact: str) -> str:
        names = ("groupId", "artifactId", "version", "classifier")
        return "".join(f"<{name}>{value}</{name}>" for name, value in zip(names, artifact.lstrip("-").split(":"), strict=False))

    if not target.exists() or not all(pathlib.Path(jar).exists() for jar in target.read_text().split(":")):
        if not shutil.which("mvn"):
            raise programs.Missing(f"{artifacts[0]} is installed with Maven (apt-get install maven)")
        exclusions = "".join(f"<exclusion>{elements(artifact)}</exclusion>" for artifact in artifacts if artifact[0] == "-")
        dependencies = "".join(f"<dependency>{elements(artifact)}<exclusions>{exclusions}</exclusions></dependency>"
                               for artifact in artifacts if artifact[0] != "-")
        with tempfile.TemporaryDirectory(dir=target.parent) as work:
            pathlib.Path(work, "pom.xml").write_text(f"<project><modelVersion>4.0.0</modelVersion>{elements('larder:tests:1')}"
                                                     f"<dependencies>{dependencies}</dependencies></project>")
            subprocess.run(["mvn", "-q", "-B", "dependency:build-classpath", "-Dmdep.outputFile=found"], cwd=work, check=True)
            pathlib.Path(work, "found").rename(target)
    return target.read_text()


def conda(name: str, version: str) -> pathlib.Path:
    target: pathlib.Path = programs.cache_folder() / f"{name}-{version}"
    if not any(target.glob(f"conda-meta/{name}-*.json")):
        if not shutil.which("micromamba"):
            raise programs.Missing(f"{name} {version} is installed from conda-forge, which needs micromamba")
        subprocess.run(["micromamba", "create", "-qy", "-p", target, "--override-channels", "-c", "conda-forge",
                        f"{name}={version}"], check=True)
    return target


class SqlServer:
    """Trino or Presto on one node, with a metastore in files. Creating the object installs it."""

    def __init__(self, name: str) -> None:
        self.name = name
        if name == "trino":
            java = next(pathlib.Path("/usr/lib/jvm").glob("*-25-*"), None) or conda("openjdk", "25")
            home = maven(f"io.trino:trino-server-core:{TRINO}:tar.gz")
            self.plugin = maven(f"io.trino:trino-hive:{TRINO}:zip")
            # Static catalogs are announced some seconds after the start, and queries fail with NO_NODES_AVAILABLE until then.
            main = ["-Dcatalog.management=dynamic", "--add-modules=jdk.incubator.vector", "io.trino.server.TrinoServer"]
            self.metastore = "fs.native-local.enabled=true\nlocal.location={0}\nhive.metastore.catalog.dir=local:///{1}\n"
            self.metastore += "hive.allow-register-partition-procedure=true\n"
        else:
            java = conda("presto-server", PRESTO)
            home = java / "opt/presto-server"
            self.plugin = home / "plugin/hive-hadoop2"
            main = ["com.facebook.presto.server.PrestoServer"]
            self.metastore = "hive.metastore.catalog.dir=file://{0}/{1}\n"
        self.command = [f"{java}/bin/java", "-Xmx3g", "-XX:+UseG1GC", "-Dconfig=etc/config.properties",
                        "-cp", f"{home}/lib/*", *main]

    @contextlib.contextmanager
    def running(self, folder: pathlib.Path, env: Mapping[str, str], **endpoints: str) -> Iterator[str]:
        """Yields its address. It has a catalog for each of the S3 @endpoints, with the keys in @env."""
        port = free_port()
        (folder / "etc/catalog").mkdir(parents=True)
        (folder / "plugin").mkdir()
        (folder / "plugin/hive").symlink_to(self.plugin)
        (folder / "etc/config.properties").write_text(
            f"node.environment=test\nnode.bind-ip=127.0.0.1\nnode.internal-address=127.0.0.1\nhttp-server.http.port={port}\n"
            f"discovery.uri=http://127.0.0.1:{port}\ndiscovery-server.enabled=true\n")
        template = string.Template((EXAMPLES / f"{self.name}.properties").read_text().replace("ENV:", ""))
        for catalog, url in endpoints.items():
            (folder / f"etc/catalog/{catalog}.properties").write_text(
                template.substitute(env, AWS_ENDPOINT_URL=url) + "hive.metastore=file\n" + self.metastore.format(folder, catalog))

        def started() -> bool:
            return "SERVER STARTED" in (folder / "log").read_text()

        with open(folder / "log", "wb") as log:
            process = subprocess.Popen(self.command, cwd=folder, env=env, stdout=log, stderr=log)
        try:
            programs.wait_until(self.name, started, 900, process)
            yield f"127.0.0.1:{port}"
        except Exception:
            print((folder / "log").read_text().partition("\tERROR\t")[2][:5000])
            raise
        finally:
            process.kill()
            process.wait()
