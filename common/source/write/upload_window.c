#include "common/source/write/upload_window.h"

#include "common/base/attr.h"
#include "common/base/cpus.h"
#include "common/base/meminfo.h"

#define GAIN_MIN       1.2 /* by which a larger window must raise the rate */
#define PAUSE_ROUNDS   8
#define MEMORY_PER_CPU (UINT64_C(128) << 20)

static void resize(struct upload_window *w, uint32_t size, int64_t now_ns)
{
	*w = (struct upload_window){.size = MAX(MIN(size, w->most), w->least),
				    .least = w->least,
				    .most = w->most,
				    .changed_ns = now_ns};
}

void upload_window_note(struct upload_window *w, int64_t began_ns, int64_t ended_ns, uint64_t units)
{
	if (began_ns < w->changed_ns || !units)
		return;
	w->cost_sum += (double)(ended_ns - began_ns) / (double)units;
	if (++w->samples < w->size)
		return;
	double cost = w->cost_sum / w->samples;
	uint32_t size = w->size;
	if (w->size_before ? size * w->cost < GAIN_MIN * w->size_before * cost
			   : w->cost > 0 && cost > 2 * w->cost) {
		resize(w, w->size_before ? w->size_before : size / 2, ended_ns);
		w->pause = PAUSE_ROUNDS;
	} else if (!w->pause && GAIN_MIN * size < w->most) {
		resize(w, 2 * size, ended_ns);
		w->size_before = size;
		w->cost = cost;
	} else {
		w->cost = w->size_before || w->cost <= 0 ? cost : w->cost;
		w->pause -= w->pause > 0;
		w->size_before = w->samples = 0;
		w->cost_sum = 0;
	}
}

void upload_window_back_off(struct upload_window *w, int64_t began_ns, int64_t ended_ns)
{
	if (began_ns >= w->changed_ns)
		resize(w, w->size / 2, ended_ns);
}

uint32_t upload_scale(uint32_t per_cpu, uint32_t least, uint32_t most)
{
	static _Atomic uint64_t memory; /* reading it costs system calls */

	if (!memory)
		memory = meminfo_limit();
	uint64_t fed = memory / MEMORY_PER_CPU, wanted = MIN((uint64_t)cpus_available(), fed) * per_cpu;
	return (uint32_t)MAX(MIN(wanted, (uint64_t)most), (uint64_t)least);
}
