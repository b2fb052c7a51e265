#!/bin/sh
# venv.sh BUILD [NAME REQUIREMENTS] - links BUILD/NAME to a Python environment with the pinned packages (default: those of the
# end-to-end tests). The environment is in the user's cache directory, so a fresh clone reuses it.
set -eu
name=${2:-venv}
requirements=${3:-e2e/requirements.txt}
cache=${XDG_CACHE_HOME:-$HOME/.cache}/larder
venv=$cache/$name-$(python3 -c 'import platform; print(platform.python_version())')
mkdir -p "$1" "$cache"
exec 9>"$venv.lock"
flock 9
if ! cmp -s "$requirements" "$venv/requirements.txt"; then
	echo "larder: installing $requirements into $venv"
	[ -x "$venv/bin/pip" ] || python3 -m venv "$venv"
	if uv=$(grep '^uv==' "$requirements"); then # for large sets of packages, on which pip backtracks for a long time
		"$venv/bin/pip" -q install --disable-pip-version-check "$uv"
		"$venv/bin/uv" -q pip install --python "$venv/bin/python" -r "$requirements"
	else
		"$venv/bin/pip" -q install --disable-pip-version-check -r "$requirements"
	fi
	cp "$requirements" "$venv/requirements.txt"
fi
if [ "$(readlink "$1/$name")" != "$venv" ]; then
	rm -rf "${1:?}/$name"
	ln -s "$venv" "$1/$name"
fi
