"""Alluxio as a peer: a master, a worker and a FUSE client on loopback, from the jars that Maven Central has. Tuned as its documentation
says for machines that train: https://docs.alluxio.io/os/user/2.9/en/api/POSIX-API.html#configuration"""

import os
import shutil
import subprocess
import xml.sax.saxutils

import programs

VERSION = "2.9.4"
PARTS = ("core-server-master", "core-server-worker", "integration-fuse", "underfs-s3a", "underfs-local")
POM = """<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion><groupId>bench</groupId><artifactId>alluxio</artifactId><version>1</version><packaging>pom</packaging>
  <dependencies>{}</dependencies>
</project>
"""
DEPENDENCY = """<dependency><groupId>org.alluxio</groupId><artifactId>alluxio-{}</artifactId><version>{}</version>
  <exclusions><exclusion><groupId>org.apache.logging.log4j</groupId><artifactId>log4j-slf4j-impl</artifactId></exclusion></exclusions></dependency>"""
COPY = "org.apache.maven.plugins:maven-dependency-plugin:3.11.0:copy-dependencies"
OPENED = ("java.lang", "java.util", "java.nio", "sun.nio.ch")  # packages of java.base that it reaches into, closed since Java 17
LOGGING = """log4j.rootLogger=WARN, out
log4j.appender.out=org.apache.log4j.ConsoleAppender
log4j.appender.out.layout=org.apache.log4j.PatternLayout
log4j.appender.out.layout.ConversionPattern=%d %p %c: %m%n
"""  # without it all is logged, to nowhere, which takes most of its time
HEAP = {"master": "1g", "worker": "2g", "fuse": "2g"}
STARTS_S = 120
CACHE = "12GB"


def jars():
    """The folder with its jars; fetched on first use."""
    target = programs.cache_folder() / f"alluxio-{VERSION}"
    if target.exists():
        return target
    if not shutil.which("mvn"):
        raise programs.Missing("mvn is not installed (apt-get install maven)")
    print("bench: fetching Alluxio (once)", flush=True)
    made = target.with_suffix(".new")
    shutil.rmtree(made, ignore_errors=True)
    made.mkdir()
    pom = made / "pom.xml"
    pom.write_text(POM.format("".join(DEPENDENCY.format(part, xml.sax.saxutils.escape(VERSION)) for part in PARTS)), encoding="utf-8")
    done = subprocess.run(["mvn", "--quiet", "--batch-mode", "--strict-checksums", "--file", pom, COPY, f"-DoutputDirectory={made}"],
                          stdin=subprocess.DEVNULL, check=False)
    if done.returncode:
        raise programs.Missing("Alluxio's jars could not be fetched from Maven Central")
    made.rename(target)
    return target


class Alluxio(programs.Peer):
    name = "alluxio"
    starts_s = STARTS_S
    options = ["kernel_cache", "attr_timeout=600", "entry_timeout=600",
               "sync_read"]  # else the kernel's requests come out of order, and it takes four times from the store what is read
    tuned = {"alluxio.user.update.file.accesstime.disabled": "true", "alluxio.user.file.passive.cache.enabled": "false",
             "alluxio.master.replication.check.interval": "1hr",
             "alluxio.user.metadata.cache.enabled": "true", "alluxio.user.metadata.cache.expiration.time": "2h"}

    def properties(self):
        """Of the whole of it: one machine, one store, one tier on a plain folder."""
        ports = {f"alluxio.{program}.{what}.port": programs.free_port()
                 for program in ("master", "worker") for what in ("rpc", "web")}
        binds = {f"alluxio.{program}{what}.bind.host": "127.0.0.1" for program in ("master", "worker") for what in ("", ".web")}
        return {**ports, **binds, **self.tuned,
                "alluxio.master.hostname": "localhost", "alluxio.worker.hostname": "localhost",
                "alluxio.user.hostname": "localhost",  # the worker's: else it is taken for one far away
                "alluxio.master.journal.type": "UFS", "alluxio.master.journal.folder": self.folder / "journal",
                "alluxio.master.mount.table.root.ufs": f"s3://{programs.BUCKET}/",
                "alluxio.underfs.s3.endpoint": self.store.url, "alluxio.underfs.s3.endpoint.region": "us-east-1",
                "alluxio.underfs.s3.disable.dns.buckets": "true", "alluxio.underfs.s3.inherit.acl": "false",
                "s3a.accessKeyId": programs.KEYS[0], "s3a.secretKey": programs.KEYS[1],
                "alluxio.worker.tieredstore.levels": 1, "alluxio.worker.tieredstore.level0.alias": "SSD",
                "alluxio.worker.tieredstore.level0.dirs.path": self.cache, "alluxio.worker.tieredstore.level0.dirs.quota": CACHE,
                "alluxio.worker.tieredstore.level0.dirs.mediumtype": "SSD",
                "alluxio.master.update.check.enabled": "false", "alluxio.fuse.update.check.enabled": "false",
                "alluxio.fuse.jnifuse.libfuse.version": 3}

    def java(self, role, main, *words):
        opened = [f"--add-opens=java.base/{package}=ALL-UNNAMED" for package in OPENED]
        return [f"{programs.debian_jdk()}/bin/java", *opened, f"-Xmx{HEAP[role]}", "-XX:+UseG1GC",
                f"-XX:MaxDirectMemorySize={HEAP[role]}", f"-Dalluxio.conf.dir={self.folder}",
                f"-Dalluxio.logs.dir={self.folder}", "-cp", f"{self.folder}:{jars()}/*", f"alluxio.{main}", *map(str, words)]

    def start(self, role, main, port):
        with open(self.ctx.work / f"{self.name}-{role}.log", "ab") as log:
            process = subprocess.Popen(self.java(role, main), stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        self.others.append(process)
        programs.wait_until(f"Alluxio's {role}", lambda: programs.answers(port), STARTS_S, process)

    def command(self):
        properties = self.properties()
        (self.folder / "alluxio-site.properties").write_text("".join(f"{k}={v}\n" for k, v in properties.items()), encoding="utf-8")
        (self.folder / "log4j.properties").write_text(LOGGING, encoding="utf-8")
        with open(self.ctx.work / f"{self.name}-format.log", "ab") as log:
            for what in "master", "worker":
                subprocess.run(self.java(what, "cli.Format", what), stdin=subprocess.DEVNULL, stdout=log, stderr=log, check=True)
        self.start("master", "master.AlluxioMaster", properties["alluxio.master.rpc.port"])
        self.start("worker", "worker.AlluxioWorker", properties["alluxio.worker.rpc.port"])
        return self.java("fuse", "fuse.AlluxioFuse", "-m", self.mount, "-a", "/", "-o", ",".join(["allow_other", *self.options]))

    @classmethod
    def about(cls):
        """What was compared with, in words."""
        tuned = ", ".join(f"`{k}={v}`" for k, v in cls.tuned.items())
        heap = ", ".join(f"{role} {size}" for role, size in HEAP.items())
        return f"Alluxio {VERSION}, mounted with {', '.join(f'`{o}`' for o in cls.options)}; {tuned}; heaps: {heap}"


class AlluxioAfresh(Alluxio):
    """The kernel forgets the pages of a file when it is opened again, as with the mounts of the other peers."""

    options = [option for option in Alluxio.options if option != "kernel_cache"]
