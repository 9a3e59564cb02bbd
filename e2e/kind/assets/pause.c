/* The process that holds a pod's namespaces: it sleeps, collects orphans, and ends when asked. */
#define _XOPEN_SOURCE 700
#include <signal.h>
#include <sys/wait.h>
#include <unistd.h>

static void on_child(int) {
	while (waitpid(-1, nullptr, WNOHANG) > 0) {
	}
}

static void on_end(int) {
	_exit(0);
}

int main(void) {
	struct sigaction child = {.sa_handler = on_child, .sa_flags = SA_NOCLDSTOP};
	struct sigaction end = {.sa_handler = on_end};
	if (sigaction(SIGCHLD, &child, nullptr) || sigaction(SIGTERM, &end, nullptr) || sigaction(SIGINT, &end, nullptr)) {
		return 1;
	}
	for (;;) {
		pause();
	}
}
