#!/bin/sh
# venv.sh BUILD [NAME REQUIREMENTS] - links BUILD/NAME to a Python environment with the pinned packages (default: those of the
# end-to-end tests). The environment is in the user's cache directory, so a fresh clone reuses it.
# It has the Python of .python-version, unless REQUIREMENTS names another in a line "# Python 3.N: reason".
set -eu
name=${2:-venv}
requirements=${3:-e2e/requirements.txt}
cache=${XDG_CACHE_HOME:-$HOME/.cache}/larder
version=$(sed -n 's/^# Python \(3\.[0-9]*\):.*/\1/p' "$requirements" | grep . || cat "$(dirname "$0")/../.python-version")
venv=$cache/$name-$version
uv_version=0.14.1
uv_home=$cache/uv-$uv_version
export UV_SYSTEM_CERTS=1

mkdir -p "$1" "$cache"
exec 9>"$venv.lock"
flock 9
if [ ! -x "$venv/bin/python" ] || ! cmp -s "$requirements" "$venv/requirements.txt"; then
	echo "larder: installing $requirements into $venv"
	(
		flock 8
		[ ! -x "$uv_home/bin/uv" ] || exit 0
		python3 -m venv "$uv_home"
		"$uv_home/bin/pip" -q install --disable-pip-version-check "uv==$uv_version"
	) 8>"$uv_home.lock"
	# uv downloads the interpreter if the machine has none. Tests mount its prefix into pods, where a link from elsewhere would dangle.
	python=$("$uv_home/bin/uv" run --no-project --python "$version" python -c 'import os, sys; print(os.path.realpath(sys.executable))')
	"$venv/bin/pip" --version >/dev/null 2>&1 || "$python" -m venv --clear "$venv"
	# uv is much faster, but fails where only pip is configured for a mirror.
	"$uv_home/bin/uv" -q pip install --python "$venv/bin/python" -r "$requirements" ||
		"$venv/bin/pip" -q install --disable-pip-version-check -r "$requirements"
	cp "$requirements" "$venv/requirements.txt"
fi
if [ "$(readlink "$1/$name")" != "$venv" ]; then
	rm -rf "${1:?}/$name"
	ln -s "$venv" "$1/$name"
fi
