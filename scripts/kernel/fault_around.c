/*
 * Lets User Mode Linux resolve the page faults of a whole block at once. scripts/kernel/build-uml includes this file in
 * arch/um/kernel/trap.c, and calls it after each fault.
 *
 * A fault costs that kernel three round trips through ptrace(2), and a Python process has tens of thousands. Linux
 * itself maps neighbours only when a process reads a file (do_fault_around in mm/memory.c). Apart from a little more
 * resident memory, a process sees no difference.
 */
#define BLOCK_BYTES (16 * PAGE_SIZE)

static void fault_around(struct vm_area_struct *vma, unsigned long address, int is_write)
{
	unsigned long block = ALIGN_DOWN(address, BLOCK_BYTES);
	unsigned long end = min(block + BLOCK_BYTES, vma->vm_end);
	pmd_t *table = pmd_off(vma->vm_mm, address); /* One table covers the whole block. */

	if (vma->vm_flags & VM_SHARED)
		return;
	for (unsigned long page = max(block, vma->vm_start); page < end; page += PAGE_SIZE) {
		pte_t entry = *pte_offset_kernel(table, page);
		bool is_readable = pte_present(entry) && pte_young(entry);
		bool is_writable = is_readable && pte_write(entry) && pte_dirty(entry);

		/* Without FAULT_FLAG_ALLOW_RETRY, the caller keeps its lock. A page that fails will fault again. */
		if (is_write && !is_writable)
			handle_mm_fault(vma, page, FAULT_FLAG_WRITE, NULL);
		else if (pte_present(entry) && !is_readable) /* After fork(2), even a read faults. */
			handle_mm_fault(vma, page, 0, NULL);
	}
}
