//go:build pods && linux

package helmtest

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"syscall"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

type volumeFile struct {
	data []byte
	mode int32
}

func (k *cluster) claimDir(name string) string { return filepath.Join(k.dir, "claims", name) }

// updateClaim changes a copy of a claim, and reports whether the claim exists.
func (k *cluster) updateClaim(name string, change func(*corev1.PersistentVolumeClaim)) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	key := objectKey{reflect.TypeFor[*corev1.PersistentVolumeClaim](), name}
	claim, exists := k.objects[key].(*corev1.PersistentVolumeClaim)
	if exists {
		claim = claim.DeepCopy()
		change(claim)
		k.objects[key] = claim
	}
	return exists
}

// deleteClaim deletes a claim once no pod uses it. A later claim of that name gets an empty volume.
func (k *cluster) deleteClaim(name string) {
	k.updateClaim(name, func(claim *corev1.PersistentVolumeClaim) { claim.DeletionTimestamp = new(metav1.Now()) })
	k.syncClaims()
}

func (k *cluster) syncClaims() {
	k.claimSync.Lock()
	defer k.claimSync.Unlock()
	for _, claim := range list[*corev1.PersistentVolumeClaim](k) {
		if claim.DeletionTimestamp != nil && len(k.usersOf(claim.Name)) == 0 {
			k.remove(claim)
			k.logf("claim %s is deleted", claim.Name)
		}
	}
}

// usersOf returns the pods that have a claim among their volumes.
func (k *cluster) usersOf(claim string) []*pod {
	return slices.DeleteFunc(k.selectPods(nil), func(p *pod) bool {
		return !slices.ContainsFunc(p.Spec.Volumes, func(v corev1.Volume) bool {
			return value(v.PersistentVolumeClaim).ClaimName == claim
		})
	})
}

// volumeDir returns the directory that backs a volume of the pod.
func (p *pod) volumeDir(v corev1.Volume) string {
	if claim := v.PersistentVolumeClaim; claim != nil {
		return p.k.claimDir(claim.ClaimName)
	}
	return filepath.Join(p.dir, "volumes", v.Name)
}

// mountVolumes prepares all volumes. An error keeps the pod pending, as FailedMount does.
func (p *pod) mountVolumes() error {
	for _, v := range p.Spec.Volumes {
		dir := p.volumeDir(v)
		var err error
		switch {
		case v.PersistentVolumeClaim != nil:
			// As with WaitForFirstConsumer, only a pod binds a claim.
			bind := func(claim *corev1.PersistentVolumeClaim) { claim.Status.Phase = corev1.ClaimBound }
			if !p.k.updateClaim(v.PersistentVolumeClaim.ClaimName, bind) {
				return fmt.Errorf("persistentvolumeclaim %q not found", v.PersistentVolumeClaim.ClaimName)
			}
			err = errors.Join(os.MkdirAll(dir, 0o755), os.MkdirAll(filepath.Join(dir, "lost+found"), 0o700), p.applyFSGroup(dir))
		case v.EmptyDir != nil:
			err = errors.Join(os.MkdirAll(dir, 0o777), os.Chmod(dir, 0o777), p.applyFSGroup(dir))
		default:
			err = p.project(v)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// refreshVolumes publishes changed Secrets and ConfigMaps.
func (p *pod) refreshVolumes() {
	for _, v := range p.Spec.Volumes {
		if v.PersistentVolumeClaim == nil && v.EmptyDir == nil {
			_ = p.project(v) // the old files stay if the Secret is gone
		}
	}
}

// applyFSGroup gives the pod's fsGroup write access to everything in a volume.
func (p *pod) applyFSGroup(dir string) error {
	sc := value(p.Spec.SecurityContext)
	root, err := os.Stat(dir)
	if err != nil || sc.FSGroup == nil {
		return err
	}
	const dirBits = 0o770 | fs.ModeSetgid
	if value(sc.FSGroupChangePolicy) == corev1.FSGroupChangeOnRootMismatch &&
		int64(root.Sys().(*syscall.Stat_t).Gid) == *sc.FSGroup && root.Mode()&dirBits == dirBits {
		return nil
	}
	return filepath.Walk(dir, func(path string, info fs.FileInfo, err error) error {
		if err != nil {
			return err
		}
		mode := info.Mode() | 0o660
		if info.IsDir() {
			mode |= dirBits
		}
		return errors.Join(os.Chown(path, -1, int(*sc.FSGroup)), os.Chmod(path, mode))
	})
}

// volumeFiles returns the current contents of a Secret, ConfigMap or projected volume.
func (k *cluster) volumeFiles(v corev1.Volume) (map[string]volumeFile, error) {
	files := map[string]volumeFile{}
	add := func(kind, name string, items []corev1.KeyToPath, optional *bool, mode *int32) error {
		data, err := k.data(kind, name)
		if len(items) == 0 {
			for key := range data {
				items = append(items, corev1.KeyToPath{Key: key, Path: key})
			}
		}
		for _, item := range items {
			if content, ok := data[item.Key]; ok {
				files[item.Path] = volumeFile{content, *cmp.Or(item.Mode, mode, new(int32(0o644)))}
			} else if err == nil {
				err = fmt.Errorf("%s %q has no key %q", kind, name, item.Key)
			}
		}
		if value(optional) {
			return nil
		}
		return err
	}
	if s := v.Secret; s != nil {
		return files, add("secret", s.SecretName, s.Items, s.Optional, s.DefaultMode)
	}
	if c := v.ConfigMap; c != nil {
		return files, add("configmap", c.Name, c.Items, c.Optional, c.DefaultMode)
	}
	var errs []error
	for _, source := range value(v.Projected).Sources {
		if s := source.Secret; s != nil {
			errs = append(errs, add("secret", s.Name, s.Items, s.Optional, v.Projected.DefaultMode))
		}
		if c := source.ConfigMap; c != nil {
			errs = append(errs, add("configmap", c.Name, c.Items, c.Optional, v.Projected.DefaultMode))
		}
	}
	return files, errors.Join(errs...)
}

// data returns the keys of a Secret or ConfigMap.
func (k *cluster) data(kind, name string) (map[string][]byte, error) {
	if s := get[*corev1.Secret](k, name); kind == "secret" && s != nil {
		return withStrings(s.Data, s.StringData), nil
	}
	if c := get[*corev1.ConfigMap](k, name); kind == "configmap" && c != nil {
		return withStrings(c.BinaryData, c.Data), nil
	}
	return nil, fmt.Errorf("%s %q not found", kind, name)
}

func withStrings(binary map[string][]byte, text map[string]string) map[string][]byte {
	all := map[string][]byte{}
	for key, data := range binary {
		all[key] = data
	}
	for key, data := range text {
		all[key] = []byte(data)
	}
	return all
}

// project writes a changed volume as the kubelet does: the files go into a new directory, owned by
// root and the fsGroup, and one rename of the link ..data publishes them.
func (p *pod) project(v corev1.Volume) error {
	files, err := p.k.volumeFiles(v)
	old, exists := p.projected[v.Name]
	if err != nil || exists && reflect.DeepEqual(files, old) {
		return err
	}
	dir := p.volumeDir(v)
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	version, err := os.MkdirTemp(dir, "..version")
	if err != nil {
		return err
	}
	errs := []error{os.Chmod(version, 0o755)}
	group := value(p.Spec.SecurityContext).FSGroup
	for name, f := range files {
		path, mode := filepath.Join(version, name), fs.FileMode(f.mode)
		if group != nil {
			mode |= 0o440
		}
		errs = append(errs, os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, f.data, mode),
			os.Chmod(path, mode), os.Chown(path, 0, int(value(group))))
	}
	link := filepath.Join(dir, "..data")
	previous, _ := filepath.EvalSymlinks(link) // empty before the first version
	errs = append(errs, os.Symlink(filepath.Base(version), link+"_tmp"), os.Rename(link+"_tmp", link))
	entries, err := os.ReadDir(version)
	for _, e := range entries {
		if err := os.Symlink("..data/"+e.Name(), filepath.Join(dir, e.Name())); !errors.Is(err, fs.ErrExist) {
			errs = append(errs, err)
		}
	}
	p.projected[v.Name] = files
	return errors.Join(append(errs, err, os.RemoveAll(previous))...)
}
