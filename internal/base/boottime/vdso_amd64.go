package boottime

import (
	"bytes"
	"debug/elf"
	"unsafe"

	"golang.org/x/sys/unix"
)

// function is the address of the vDSO's clock_gettime; 0: there is none.
var function = find()

// call calls clock_gettime(CLOCK_BOOTTIME) at an address and returns ns, negative if it failed.
func call(function uintptr) int64

// find looks the function up in the image that the kernel maps into each process.
func find() uintptr {
	const atSysinfoEhdr = 33 // AT_SYSINFO_EHDR, getauxval(3)
	aux, err := unix.Auxv()
	if err != nil {
		return 0
	}
	for _, a := range aux {
		if a[0] == atSysinfoEhdr && a[1] != 0 {
			return lookUp(a[1])
		}
	}
	return 0
}

func lookUp(base uintptr) uintptr {
	image := *(*unsafe.Pointer)(unsafe.Pointer(&base)) // the kernel's memory: nothing that the collector moves or frees
	h := (*elf.Header64)(image)
	size := h.Shoff + uint64(h.Shnum)*uint64(h.Shentsize) // the table of sections is its end
	if string(h.Ident[:4]) != elf.ELFMAG || h.Shoff == 0 || size > 1<<20 {
		return 0
	}
	f, err := elf.NewFile(bytes.NewReader(unsafe.Slice((*byte)(image), size)))
	if err != nil {
		return 0
	}
	symbols, err := f.DynamicSymbols()
	if err != nil {
		return 0
	}
	for _, s := range symbols {
		if s.Name == "__vdso_clock_gettime" && s.Section != elf.SHN_UNDEF {
			for _, p := range f.Progs {
				if p.Type == elf.PT_LOAD {
					return base + uintptr(s.Value-p.Vaddr+p.Off)
				}
			}
		}
	}
	return 0
}
