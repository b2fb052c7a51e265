# Completion of kubectl-larder(1) for bash, where it is called by that name; `kubectl larder` is completed by kubectl. Both ask
# kubectl_complete-larder, which reads the table of the program.
# shellcheck shell=bash

_kubectl_larder() {
	local line=${COMP_LINE:0:COMP_POINT} words answer
	COMPREPLY=()
	read -ra words <<<"$line" # not COMP_WORDS, which are also cut at = and :
	[[ $line == *[[:blank:]] ]] && words+=("")
	while IFS=$'\t' read -r answer _; do
		case $answer in
		:0) compopt -o default 2>/dev/null ;;
		:*) ;;
		*) COMPREPLY+=("$(printf %q "$answer")") ;;
		esac
	done < <(kubectl_complete-larder "${words[@]:1}" 2>/dev/null)
}
complete -F _kubectl_larder kubectl-larder
