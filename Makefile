# Everything is done by `cargo xtask`; this file only forwards. `cargo xtask help` lists all verbs.

.PHONY: help build up down demo check test dist images

help:
	@cargo xtask help

build up down demo check test dist:
	@cargo xtask $@

images:
	@cargo xtask image --release --push '$(REGISTRY)'
