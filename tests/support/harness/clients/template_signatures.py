"""The functions of all templates. As a script, which a packaged Python can run, it prints their Go signatures."""

from strongroom_node.agent.template.functions import PURE_FUNCTIONS, STATEFUL_FUNCTIONS
from strongroom_node.engines.ldap import templates as ldap_templates
from strongroom_node.gotemplate.signatures import read_signature
from strongroom_node.sdk.names.username_functions import FunctionInputs, bind_functions

FUNCTIONS = [
    *PURE_FUNCTIONS.items(),
    *STATEFUL_FUNCTIONS.items(),
    *bind_functions(FunctionInputs(0, str), 1).items(),
    *ldap_templates._FUNCTIONS.items(),
]
SIGNATURES = [f"{name} {read_signature(function)}" for name, function in FUNCTIONS]

if __name__ == "__main__":
    print("\n".join(SIGNATURES))
