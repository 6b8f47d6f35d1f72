"""What a person sees of a chart."""

from typing import Any

from own_region import wait_for
from selenium.webdriver.common.by import By

# The number of the canvas's pixels that have the colour of a CSS variable.
COUNT_PIXELS = """
const [canvas, variable] = arguments;
const colour = getComputedStyle(canvas).getPropertyValue(variable).trim();
const rgb = [1, 3, 5].map(at => parseInt(colour.slice(at, at + 2), 16));
const {data} = canvas.getContext("2d").getImageData(0, 0, canvas.width, canvas.height);
let count = 0;
for (let at = 0; at < data.length; at += 4) {
  count += data[at + 3] > 100 && rgb.every((value, n) => Math.abs(data[at + n] - value) < 8);
}
return count;
"""


class Plot:
    """The chart with a title, once it has been drawn or has failed."""

    def __init__(self, at: Any, title: str) -> None:
        self.driver = at.driver
        self.figure = at.driver.find_element(By.XPATH, f"//figure[figcaption='{title}']")
        self.driver.execute_script("arguments[0].scrollIntoView({block: 'center'})", self.figure)
        wait_for(f"the chart {title}", lambda: self.texts("canvas, .error:not([hidden])"))

    def find(self, selector: str) -> Any:
        return self.figure.find_element(By.CSS_SELECTOR, selector)

    def texts(self, selector: str) -> list[str]:
        """Reads in one step, because a refresh replaces the elements."""
        script = "return [...arguments[0].querySelectorAll(arguments[1])].map(one => one.textContent)"
        return self.driver.execute_script(script, self.figure, selector)

    def legend(self) -> list[str]:
        """It leaves out the faults, which other tests cause too."""
        return self.texts(".legend li:not(.faults)")

    def tooltip(self) -> list[str]:
        return self.texts(".tooltip:not([hidden]) p")

    def pixels(self, variable: str) -> int:
        return self.driver.execute_script(COUNT_PIXELS, self.find("canvas"), variable)
