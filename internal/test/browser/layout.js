// The faults of a page as the browser has laid it out, one a line.
(() => {
  const faults = [];
  for (const e of document.querySelectorAll("html, dialog[open]")) {
    if (e.scrollWidth > e.clientWidth) faults.push(`${e.nodeName} is ${e.scrollWidth} wide in ${e.clientWidth}`);
  }
  for (const svg of document.querySelectorAll("svg[role=img]")) {
    const frame = svg.getBoundingClientRect();
    if (!frame.width) continue;
    const figure = svg.closest("figure");
    if (![figure, figure.nextElementSibling, figure.parentNode.nextElementSibling].some((e) => e?.querySelector("table"))) faults.push("no table beside: " + svg.ariaLabel);
    const parts = [...svg.querySelectorAll("text, rect, polygon, circle.no")].filter((e) => e.getBoundingClientRect().width);
    const name = (e) => e.outerHTML.slice(0, 120);
    const inside = (a, b) => a.left >= b.left - 1 && a.right <= b.right + 1 && a.top >= b.top - 1 && a.bottom <= b.bottom + 1;
    parts.forEach((one, i) => {
      const a = one.getBoundingClientRect();
      if (!inside(a, frame)) faults.push("outside its picture: " + name(one));
      for (const other of parts.slice(i + 1)) {
        const b = other.getBoundingClientRect();
        const meet = Math.min(a.right, b.right) - Math.max(a.left, b.left) > 1 && Math.min(a.bottom, b.bottom) - Math.max(a.top, b.top) > 1;
        const labels = one.nodeName !== "text" && one.parentNode !== svg && one.parentNode === other.parentNode && inside(b, a);
        if (meet && !labels) faults.push(name(one) + " overlaps " + name(other));
      }
    });
  }
  return faults.join("\n");
})()
