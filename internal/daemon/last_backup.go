package daemon

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"time"
)

// lastBackupFile is an empty file in the data directory whose modification time is the time of the
// last confirmed backup. Without the file, a restart would resolve the alert for stopped backups.
const lastBackupFile = "last-backup"

// loadLastBackup reads the time of the last backup at startup.
func (d *Daemon) loadLastBackup() {
	info, err := os.Stat(filepath.Join(d.cfg.DataDir, lastBackupFile))
	if err == nil {
		d.state.lastBackup.Store(info.ModTime().Unix())
	} else if !errors.Is(err, fs.ErrNotExist) {
		d.log.Warn("failed to read the time of the last backup", "error", err)
	}
}

// recordBackup records that a client has just stored a backup.
func (d *Daemon) recordBackup() {
	now := time.Now()
	d.state.lastBackup.Store(now.Unix())
	path := filepath.Join(d.cfg.DataDir, lastBackupFile)
	err := os.WriteFile(path, nil, 0o600)
	if err == nil {
		err = os.Chtimes(path, now, now)
	}
	if err != nil {
		d.log.Warn("failed to store the time of the last backup", "error", err)
	}
}
