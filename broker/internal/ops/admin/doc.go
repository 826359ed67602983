// Package admin holds the administrative operations, once for all listeners and the
// console. It combines the metadata with figures that it gathers from the brokers, and
// translates changes into controller commands. The rules for those changes are the
// controller's, in package coord, except those that depend on this broker's settings.
//
//	Topics   creates, changes and describes topics; every client's command passes it
//	Service  brokers, placement, upgrades, events and health
//	Logs     compacts, purges and restores the logs of partitions
//	Local    this broker's part of what Service gathers
package admin
