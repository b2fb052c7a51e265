#!/bin/sh
# venv.sh BUILD [NAME REQUIREMENTS] - links BUILD/NAME to a Python environment with the pinned packages (default: those of the
# end-to-end tests). The environment is in the user's cache directory, so a fresh clone reuses it.
set -eu
name=${2:-venv}
requirements=${3:-e2e/requirements.txt}
cache=${XDG_CACHE_HOME:-$HOME/.cache}/larder
# Debian's Python is preferred if it has python3-venv, because it is optimized. One from pyenv usually is not.
python=python3
if [ -d /usr/share/python-wheels ]; then
	python=/usr/bin/python3
fi
venv=$cache/$name-$("$python" -c 'import platform; print(platform.python_version())')

# uv is much faster, if the requirements list it. It fails where only pip is configured for a mirror.
install_with_uv() {
	uv=$(grep '^uv==' "$requirements") &&
		"$venv/bin/pip" -q install --disable-pip-version-check "$uv" &&
		"$venv/bin/uv" -q --system-certs pip install --python "$venv/bin/python" -r "$requirements"
}

mkdir -p "$1" "$cache"
exec 9>"$venv.lock"
flock 9
if ! cmp -s "$requirements" "$venv/requirements.txt"; then
	echo "larder: installing $requirements into $venv"
	[ -x "$venv/bin/pip" ] || "$python" -m venv "$venv"
	install_with_uv || "$venv/bin/pip" -q install --disable-pip-version-check -r "$requirements"
	cp "$requirements" "$venv/requirements.txt"
fi
if [ "$(readlink "$1/$name")" != "$venv" ]; then
	rm -rf "${1:?}/$name"
	ln -s "$venv" "$1/$name"
fi
