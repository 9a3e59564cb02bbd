# Everything is done by `cargo xtask`; this file only forwards. `cargo xtask help` lists all verbs.

.PHONY: help build up down demo check test dist images

help:
	@cargo xtask help

# The first line appears before xtask itself is compiled.
build demo: FIRST = 10
up: FIRST = 17
test: FIRST = 70
dist images: FIRST = 120

ANNOUNCE = echo 'A first run takes about $(FIRST) minutes on two cores, and longer on slow ones or without conda. Later runs reuse its cache.' >&2

# `make up SITES=3` spreads the database over three Kubernetes clusters.
up:
	@$(ANNOUNCE)
	@cargo xtask up $(if $(SITES),--sites '$(SITES)')

build demo test dist:
	@$(ANNOUNCE)
	@cargo xtask $@

down check:
	@cargo xtask $@

images:
	@$(ANNOUNCE)
	@cargo xtask image --release --push '$(REGISTRY)'
