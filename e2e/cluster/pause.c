/*
 * pause - process 1 of a pod's sandbox in the test cluster: it holds the namespaces, and children that come to it leave nothing.
 */
#include <signal.h>
#include <stddef.h>

int main(void)
{
	sigset_t ends;
	int which;

	(void)signal(SIGCHLD, SIG_IGN);
	(void)sigemptyset(&ends);
	(void)sigaddset(&ends, SIGTERM);
	(void)sigaddset(&ends, SIGINT);
	(void)sigprocmask(SIG_BLOCK, &ends, NULL);
	return sigwait(&ends, &which);
}
