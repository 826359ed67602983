// Package groupwhy names what holds a group up, for `teralog group why` and the group's page in the console.
package groupwhy
